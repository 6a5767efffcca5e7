package dynamodb

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/dynamodb/types"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// FuzzReadItem parses items whose attributes have arbitrary types. Each octal digit of kinds selects one attribute's
// type.
func FuzzReadItem(f *testing.F) {
	f.Add("job", "java", "20000", "v1", "", `{"kind":"mutex"}`, "1797756580123456", uint32(0o1200000))
	f.Add("job", "java", "20s", "v1", "1", "", "1e100", uint32(0o1230000))
	f.Add("", "", "", "", "", "", "", uint32(0))
	f.Fuzz(func(t *testing.T, key, owner, lease, version, cleanup, data, token string, kinds uint32) {
		all := attributes{}
		for i, a := range []struct{ name, value string }{
			{attrKey, key}, {attrOwner, owner}, {attrLease, lease}, {attrVersion, version}, {attrReleased, cleanup}, {attrData, data}, {attrToken, token},
		} {
			switch kinds >> (3 * i) & 7 {
			case 0:
				all[a.name] = &types.AttributeValueMemberS{Value: a.value}
			case 1:
				all[a.name] = &types.AttributeValueMemberN{Value: a.value}
			case 2:
				all[a.name] = &types.AttributeValueMemberB{Value: []byte(a.value)}
			case 3:
				all[a.name] = &types.AttributeValueMemberNULL{Value: true}
			case 4:
				all[a.name] = &types.AttributeValueMemberM{Value: attributes{a.value: nil}}
			}
		}
		i, ok := parseItem(all)
		if !ok {
			require.Empty(t, i.name)
			return
		}
		l := i.toLease(i.lease)
		require.GreaterOrEqual(t, int64(l.Left), int64(0))
		require.LessOrEqual(t, l.Left, maxLease)
		require.Less(t, l.Token, uint64(1)<<63)
		require.True(t, i.released || l.ID != "")
		_, err := json.Marshal(l)
		require.NoError(t, err)
	})
}

// FuzzReadURL parses arbitrary URLs.
func FuzzReadURL(f *testing.F) {
	f.Add("dynamodb://eu-west-1/locks?ttl=15s&poll=1s&endpoint=http://127.0.0.1:8000")
	f.Add("dynamodb://ann:secret@eu-west-1/%zz?ttl=-1s")
	f.Fuzz(func(t *testing.T, raw string) {
		var o Options
		region, _, err := parseURL(raw, &o)
		if err != nil {
			require.ErrorIs(t, err, recipes.ErrInvalid)
			return
		}
		require.NotEmpty(t, region)
		require.True(t, strings.HasPrefix(strings.ToLower(raw), "dynamodb://"))
		require.GreaterOrEqual(t, int64(o.Lease.TTL), int64(0))
	})
}
