package kerberos

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jcmturner/gokrb5/v8/iana/errorcode"
	"github.com/jcmturner/gokrb5/v8/messages"

	"github.com/lockctl/lockctl/internal/input/parse"
)

const (
	kdcTimeout  = 4 * time.Second        // below the shortest default ConnectTimeout, so that Dial can name the cause
	kdcStagger  = 300 * time.Millisecond // how long a KDC may take before the next one is also tried
	maxKDCReply = 1 << 20
)

var errBadReply = errors.New("malformed response from the Kerberos KDC")

// callKDC sends a request to the KDCs of a realm, and decodes the first reply. A refusal is a messages.KRBError. The
// library's client is unsuitable: it takes no context, starts goroutines, and reports error codes only as text.
func callKDC(ctx context.Context, conf profile, realm string, marshal func() ([]byte, error), unmarshal func([]byte) error) error {
	request, err := marshal()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, kdcTimeout, fmt.Errorf("no response within %v", kdcTimeout))
	defer cancel()
	addrs, err := findKDCs(ctx, conf, realm)
	if err != nil {
		return err
	}
	reply, err := firstReply(ctx, addrs, request)
	if err != nil {
		return fmt.Errorf("the Kerberos KDC of %s at %s is unreachable: %w; restore it, or correct krb5.conf", realm, strings.Join(addrs, ","), err)
	}
	if refusal, ok := parseRefusal(reply); ok {
		return refusal
	}
	if !succeeds(func() error { return unmarshal(reply) }) {
		return errBadReply
	}
	return nil
}

func parseRefusal(reply []byte) (refusal messages.KRBError, ok bool) {
	ok = succeeds(func() error { return refusal.Unmarshal(reply) })
	return refusal, ok
}

// findKDCs returns at least one address, from the profile or else from DNS.
func findKDCs(ctx context.Context, conf profile, realm string) (addrs []string, err error) {
	for _, addr := range conf["realms "+realm+" kdc"] {
		addr, _, _ = strings.Cut(strings.TrimPrefix(addr, "tcp/"), " ")
		if _, _, err := net.SplitHostPort(addr); err != nil {
			addr += ":88"
		}
		addrs = append(addrs, addr)
	}
	if useDNS, unset := parse.Bool(conf.first("libdefaults dns_lookup_kdc")); len(addrs) == 0 && (useDNS || unset != nil) {
		_, records, err := net.DefaultResolver.LookupSRV(ctx, "kerberos", "tcp", realm+".")
		if dnsErr, ok := errors.AsType[*net.DNSError](err); ok && !dnsErr.IsNotFound && len(records) == 0 {
			return nil, fmt.Errorf("cannot find the Kerberos KDC of %s: %w", realm, err)
		}
		for _, r := range records {
			addrs = append(addrs, net.JoinHostPort(r.Target, strconv.Itoa(int(r.Port))))
		}
	}
	if len(addrs) == 0 {
		return nil, invalidf("Kerberos configuration", "has no KDC for the realm %s: add one to krb5.conf, or set krb5-conf=FILE", realm)
	}
	return addrs, nil
}

// firstReply overlaps its attempts, so that a silent KDC does not use up the time in which a session must reconnect.
func firstReply(ctx context.Context, addrs []string, request []byte) ([]byte, error) {
	type result struct {
		reply []byte
		err   error
	}
	var attempts sync.WaitGroup
	defer attempts.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result, len(addrs))
	for next, finished := 0, 0; ; next++ {
		if next < len(addrs) {
			addr := addrs[next]
			attempts.Go(func() {
				reply, err := roundTrip(ctx, addr, request)
				results <- result{reply, err}
			})
		}
		select {
		case r := <-results:
			if r.err != nil && ctx.Err() != nil {
				return nil, context.Cause(ctx)
			}
			finished++
			if r.err == nil || finished == len(addrs) {
				return r.reply, r.err
			}
		case <-time.After(kdcStagger):
		}
	}
}

func roundTrip(ctx context.Context, addr string, request []byte) ([]byte, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // interrupts the I/O below
	if _, err := conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(request))), request...)); err != nil {
		return nil, err
	}
	var size uint32
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	if size > maxKDCReply {
		return nil, errBadReply
	}
	reply := make([]byte, size)
	if _, err := io.ReadFull(conn, reply); err != nil {
		return nil, err
	}
	if refusal, ok := parseRefusal(reply); ok && refusal.ErrorCode == errorcode.KDC_ERR_SVC_UNAVAILABLE {
		return nil, errors.New("the service is not available")
	}
	return reply, nil
}
