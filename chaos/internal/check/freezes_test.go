package check_test

import "testing"

func TestFreezeCheck(t *testing.T) {
	t.Parallel()
	runHistoryTests(t, map[string]historyTest{
		"request and grant during a freeze": {[]string{"freeze"}, `
			1 c.1 0 frozen - zero-degrees/*
			2 a.1 1 called mutex zero-degrees/m
			3 a.1 1 granted mutex zero-degrees/m token=5
			9 c.1 0 unfreezing - zero-degrees/*`},
		"handoff during a freeze": {[]string{"freeze"}, `
			1 a.1 1 called mutex zero-degrees/m
			2 a.1 1 granted mutex zero-degrees/m token=5
			3 b.1 1 called mutex zero-degrees/m
			4 c.1 0 frozen - zero-degrees/*
			5 a.1 1 release mutex zero-degrees/m
			6 a.1 1 released mutex zero-degrees/m
			7 b.1 1 granted mutex zero-degrees/m token=6
			9 c.1 0 unfreezing - zero-degrees/*`},
		"grant that may precede the freeze": {nil, `
			1 a.1 1 called mutex zero-degrees/m
			2 c.1 0 frozen - zero-degrees/*
			3 a.1 1 granted mutex zero-degrees/m token=5
			9 c.1 0 unfreezing - zero-degrees/*`},
		"grant after the freeze": {nil, `
			1 c.1 0 frozen - zero-degrees/*
			2 a.1 1 called mutex zero-degrees/m
			9 c.1 0 unfreezing - zero-degrees/*
			10 a.1 1 granted mutex zero-degrees/m token=5`},
		"lock that the freeze does not cover": {nil, `
			1 c.1 0 frozen - zero-degrees/*
			2 a.1 1 called mutex m
			3 a.1 1 granted mutex m token=5
			9 c.1 0 unfreezing - zero-degrees/*`},
	})
}
