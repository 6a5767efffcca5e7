package itemsearch

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func TestTermsMatch(t *testing.T) {
	t.Parallel()
	item := Item{
		ItemInfo: recipes.ItemInfo{ID: "Order-7"},
		Raw: []byte(`{"customer": 42, "name":"M\u00fcller \u0026 S\u00F6hne \ud83d\ude00","url":"a\/b","dir":"C:\\new",` +
			`"body":"{\"city\":\"K\\u00f6ln\"}","street":"οδός","total":99}`),
		Failures: []recipes.Failure{{Error: "Timeout", Output: "smtp 550"}, {Error: "refused"}},
	}
	for text, want := range map[string]bool{
		"": true, " order-7\t": true, "order-8": false, "MÜLLER & söhne": true, `M\u00fcller`: true, "muller": false, "😀": true,
		"a/b": true, `c:\new`: true, `"city": "köln"`: true, "ΟΔΌΣ": true, `"customer":42`: true, `"total": 99`: true,
		`"customer": 99`: false, "timeout 550 müller": true, "timeout 551": false, ".*": false, "\xff": false,
		"customer: 42": true, "customer=42": true, "customer=99": false, "city='köln'": true, `"city":"kö"`: false, `"tomer":42`: false,
		"'order-7'": true, "<a/b>": true, "“order-7”": true, "‘order-7’": true, "“customer”: 42": true, "<>": false,
	} {
		require.Equal(t, want, ParseTerms(text).match(item), text)
	}
}

func TestUnescapeKeepsOtherBackslashes(t *testing.T) {
	t.Parallel()
	for _, text := range []string{`\`, `a\`, `\x`, `\u`, `\u12`, `\users`} {
		require.Equal(t, text, unescape(text))
	}
}

func TestLocateCountsCharacters(t *testing.T) {
	t.Parallel()
	before, match, after := ParseTerms("none izmir").Locate("Ankara", "İİ İzmir!") // folding shortens "İ" by a byte
	require.Equal(t, []string{"İİ ", "İzmir", "!"}, []string{before, match, after})
}

func TestReadableKeepsJSONEquivalent(t *testing.T) {
	t.Parallel()
	const kept = `\" \u0022 \\u00fc \n \u001b \u202e \ud83d \ud83d\u0041`
	require.Equal(t, "ü😀"+kept, Readable(`\u00fc\ud83d\ude00`+kept))
}
