package check_test

import "testing"

func TestBuildChecks(t *testing.T) {
	t.Parallel()
	const seven = `
		1 a.1 1 called mutex other ids=other,m build=7
		2 a.1 1 granted mutex m ids=other,m token=5
		3 a.1 1 release mutex m
		`
	const granted = "\n5 b.1 1 granted mutex m token=6\n6 b.1 1 release mutex m\n"
	const rollback = seven + "4 b.1 1 called mutex m build=5 via=Rollback"
	superseded := []string{"superseded"}
	runHistoryTests(t, map[string]historyTest{
		"lower build":                  {[]string{"builds"}, seven + "4 b.1 1 called mutex m build=6" + granted},
		"equal build":                  {nil, seven + "4 b.1 1 called mutex m build=7" + granted},
		"no build":                     {nil, seven + "4 b.1 1 called mutex m" + granted},
		"other member":                 {nil, seven + "4 b.1 1 called mutex other build=6\n5 b.1 1 granted mutex other token=6"},
		"rollback":                     {nil, rollback + granted},
		"lower build after a rollback": {[]string{"builds"}, rollback + granted + "7 b.1 2 called mutex m build=6\n8 b.1 2 granted mutex m token=7"},

		"superseded":                   {nil, seven + "4 b.1 1 called mutex m build=6\n5 b.1 1 failed mutex m newer=7"},
		"superseded by an equal build": {superseded, seven + "4 b.1 1 called mutex m build=7\n5 b.1 1 failed mutex m newer=7"},
		"superseded by another lock":   {superseded, seven + "4 b.1 1 called mutex x build=6\n5 b.1 1 failed mutex x newer=7"},
		"superseded by a later call":   {superseded, "4 b.1 1 called mutex m build=6\n5 b.1 1 failed mutex m newer=8\n6 a.1 1 called mutex m build=8"},
		"superseded rollback":          {superseded, rollback + "\n5 b.1 1 failed mutex m newer=7"},
	})
}
