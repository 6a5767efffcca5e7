package backendurl_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/recipes"
)

func TestCheckTypos(t *testing.T) {
	t.Parallel()
	for raw, want := range map[string]struct{ err string }{
		"postgres://h/db?pool=1?sslmode=verify-full":       {err: `"?sslmode=" in the value of "pool", where it sets no parameter: write &sslmode=, or %3F for a literal "?"`},
		"postgres://h/db?a=1?b=2?channel_binding=require":  {err: `"?channel_binding="`},
		"postgres://h/db?a=1?gssencmode=require":           {err: `"?gssencmode="`},
		"postgres://h/db?user=a@b?sslmode=require":         {err: "wrong separator"},
		"jdbc:postgresql://h/db?a=1?ssl":                   {err: `"?ssl="`},
		"mysql://h/db?reconnect=true?SSL-Mode=REQUIRED":    {err: `"?SSL-Mode="`},
		"mysql://h/db?a=1?verifyServerCertificate=true":    {err: `"?verifyServerCertificate="`},
		"redis://:hunter2@h?family=0?tls=true":             {err: `"?tls="`},
		"redis://h?family=0;cacert=ca.pem":                 {err: `";cacert="`},
		"redis://h?family=0?password=hunter2":              {err: `"?password="`},
		"redis://:1/hunter2&sslhunter2=1@h":                {err: "percent-encode"},
		"etcd://h/l&tls=true":                              {err: `"&tls=" in its address or path, where it sets no parameter: write ?tls=, or %26`},
		"etcd://h/l&amp;tls=true":                          {err: `"&tls="`},
		"etcd://h/l;fingerprint=0f":                        {err: `";fingerprint="`},
		"etcd://h/l&ttl=5s&password-file=f":                {err: `"&password-file="`},
		"etcd://h:2379&tls=true":                           {err: `"&tls="`},
		" etcd://h/l":                                      {err: "begins with white space"},
		`"etcd://h/l"`:                                     {err: "quotation mark"},
		"etcd://h/l&ttl=5s":                                {err: "write ?ttl="},
		"etcd://h/l;ttl=5s?tls=true":                       {err: "write ?ttl="},
		"sqlite:l.db&ttl=5s":                               {err: "switch all clients"},
		"sqlite:a&key=1/l.db":                              {err: `"&key="`},
		"redis://h?prefix=a:?ttl=5s":                       {err: `in the value of "prefix"`},
		"redis://h?prefix=a\r":                             {err: "carriage return"},
		"sqlite:l.db ":                                     {err: "ends with white space"},
		"redis://:1/a&hunter2=1@h":                         {err: "percent-encode"},
		"etcd://h/locks/$ENV":                              {err: `root that contains an unexpanded variable: correct it, or write %24 for a literal "$"; if`},
		"zk://h/{{.Env}}?ttl=5s":                           {err: "template"},
		`etcd://h/locks"`:                                  {err: "stray punctuation"},
		"etcd://h/locks/ttl=5s":                            {err: "contains a parameter"},
		"zk://a:2181/locks,b:2181/locks":                   {err: "contains a server"},
		"zk://h/locks-/?ttl=5s":                            {err: "%2D"},
		"sqlite:data/${APP}.db":                            {err: "file name that contains"},
		"redis://h?prefix=$APP:":                           {err: "prefix that contains"},
		"redis://h?prefix={app}-":                          {},
		"redis://:a/b$hunter2@h":                           {},
		"etcd://h/locks/%24ENV":                            {},
		"etcd://h/team-a/locks_v1.2/":                      {},
		"etcd://a:1,b:2":                                   {},
		"sqlite:$RECYCLE/locks.db":                         {},
		"etcd://h/l?ttl=5s&tls=true":                       {},
		"etcd://h/r&d/a=b":                                 {},
		"etcd://h/l%26tls=true":                            {},
		"redis://h?prefix=a%3Ftls=true":                    {},
		"redis://h?prefix=why?":                            {},
		"redis://u:a&tls=1;ttl=2@h":                        {},
		"mysql://h/db?password=a?tls=true":                 {},
		"postgres://h/db?sslpassword=a?ttl=1":              {},
		"postgres://h/db?options=-c%20statement_timeout=1": {},
	} {
		err := backendurl.CheckTypos(raw)
		if want.err == "" {
			require.NoError(t, err, raw)
			continue
		}
		require.ErrorIs(t, err, recipes.ErrInvalid, raw)
		require.ErrorContains(t, err, want.err, raw)
		require.NotContains(t, err.Error(), "hunter2", raw)
	}
}
