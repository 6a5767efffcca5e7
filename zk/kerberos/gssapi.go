package kerberos

import (
	"bytes"
	"encoding/asn1"
	"errors"

	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana/chksumtype"
	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"

	"github.com/lockctl/lockctl/zk/internal/sasl"
)

const (
	mechanismOID  = "\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02" // 1.2.840.113554.1.2.2 in DER
	requestPrefix = mechanismOID + "\x01\x00"
	replyPrefix   = mechanismOID + "\x02\x00"

	acceptorSubkey  = 4 // in the flags of a wrap token
	noSecurityLayer = 1 // in the first byte of its payload
)

// An exchange is the client side of RFC 4752, with the tokens of RFC 4121.
type exchange struct {
	ticket   ticket // its key is replaced if the server chooses a subkey
	rejected func() error

	step int
	sent types.Authenticator
}

func (e *exchange) Rejected() error { return e.rejected() }

func (e *exchange) Next(challenge []byte) (response []byte, done bool, err error) {
	e.step++
	switch e.step {
	case 1:
		response, err = e.request()
	case 2:
		switch {
		case len(challenge) == 0: // the server has no SASL, or hides the error because of allowSaslFailedClients
			err = e.rejected()
		case bytes.Contains(challenge, []byte("algorithm=md5-sess")):
			err = sasl.Deniedf("the server uses DIGEST-MD5 instead of Kerberos: set sasl=digest-md5, a user and a password")
		case !succeeds(func() error { return e.verifyReply(challenge) }):
			err = sasl.ErrUnverified
		case isForbidden(e.ticket.key.KeyType): // the server's subkey
			err = errForbiddenKey
		}
	case 3:
		response, err = e.declineLayers(challenge)
	default:
		done = true
	}
	return response, done, err
}

// request presents the ticket, and demands mutual authentication.
func (e *exchange) request() (token []byte, err error) {
	e.sent, err = types.NewAuthenticator(e.ticket.client.realm, e.ticket.client.name)
	if err != nil {
		return nil, err
	}
	// The checksum has a length, 16 zeros for "no channel bindings", and the flags. Its numbers are little-endian.
	checksum := [24]byte{0: 16, 20: gssapi.ContextFlagMutual | gssapi.ContextFlagSequence | gssapi.ContextFlagInteg}
	e.sent.Cksum = types.Checksum{CksumType: chksumtype.GSSAPI, Checksum: checksum[:]}
	request, err := messages.NewAPReq(e.ticket.sealed, e.ticket.key, e.sent)
	if err != nil {
		return nil, err
	}
	types.SetFlag(&request.APOptions, flags.APOptionMutualRequired)
	body, err := request.Marshal()
	if err != nil {
		return nil, err
	}
	return asn1.Marshal(asn1.RawValue{Class: asn1.ClassApplication, IsCompound: true, Bytes: append([]byte(requestPrefix), body...)})
}

// verifyReply checks that the server has echoed this exchange's timestamp, which it can read only with the service's key.
func (e *exchange) verifyReply(token []byte) error {
	var outer asn1.RawValue
	if _, err := asn1.Unmarshal(token, &outer); err != nil {
		return err
	}
	var reply messages.APRep
	if err := reply.Unmarshal(bytes.TrimPrefix(outer.Bytes, []byte(replyPrefix))); err != nil {
		return err
	}
	plain, err := crypto.DecryptEncPart(reply.EncPart, e.ticket.key, keyusage.AP_REP_ENCPART)
	if err != nil {
		return err
	}
	var echo messages.EncAPRepPart
	if err := echo.Unmarshal(plain); err != nil {
		return err
	}
	if echo.CTime.Unix() != e.sent.CTime.Unix() || echo.Cusec != e.sent.Cusec {
		return errors.New("the reply belongs to another exchange")
	}
	if len(echo.Subkey.KeyValue) > 0 {
		e.ticket.key = echo.Subkey
	}
	return nil
}

// declineLayers verifies the server's signed offer of security layers, and selects none.
func (e *exchange) declineLayers(token []byte) ([]byte, error) {
	var offer gssapi.WrapToken
	if offer.Unmarshal(token, true) != nil || len(offer.Payload) != 4 || offer.Payload[0]&noSecurityLayer == 0 {
		return nil, sasl.ErrUnverified
	}
	if ok, _ := offer.Verify(e.ticket.key, keyusage.GSSAPI_ACCEPTOR_SEAL); !ok {
		return nil, sasl.ErrUnverified
	}
	choice := gssapi.WrapToken{
		Flags: offer.Flags & acceptorSubkey, EC: offer.EC, SndSeqNum: uint64(e.sent.SeqNumber), Payload: []byte{noSecurityLayer, 0, 0, 0},
	}
	if err := choice.SetCheckSum(e.ticket.key, keyusage.GSSAPI_INITIATOR_SEAL); err != nil {
		return nil, err
	}
	return choice.Marshal()
}
