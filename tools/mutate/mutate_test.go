package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const accountCode = `package bank

type account struct {
	balance int
	closed  bool
}

func (a *account) withdraw(n int) int {
	if a.closed || n < 0 {
		return 0
	}
	n = min(n, a.balance)
	a.debit(n)
	for a.balance < 0 {
	}
	return n
}

func (a *account) debit(n int) { a.balance -= n }

func (a *account) deposit(n int) {
	if n < 0 || a.closed {
		return
	}
	a.balance += n
}
`

const accountTests = `package bank

import (
	"os"
	"testing"
)

func TestWithdraw(t *testing.T) {
	t.Run("some", func(t *testing.T) {
		if a := (account{balance: 5}); a.withdraw(2) != 2 || a.balance != 3 {
			t.Fail()
		}
	})
	t.Run("too much", func(t *testing.T) { (&account{balance: 5}).withdraw(9) })
	t.Run("closed", func(t *testing.T) { (&account{closed: true}).withdraw(0) })
}

func TestBroken(t *testing.T) { t.Fail() }

func TestSkipped(t *testing.T) { t.Skip() }

func TestOnlyOnce(t *testing.T) {
	if a := (account{balance: 5}); a.withdraw(2) == 2 && a.balance != 3 && os.Mkdir("noticed", 0o700) == nil {
		t.Fail()
	}
}
`

// runOnBank runs the command on a small module, with the given catalog.
func runOnBank(t *testing.T, o options, catalog string) (string, error) {
	t.Helper()
	o.root, o.catalog, o.jobs, o.budget = t.TempDir(), t.TempDir(), 2, time.Minute
	o.count = max(o.count, 1)
	for path, text := range map[string]string{
		filepath.Join(o.root, "go.mod"):                  "module example.com/m\n\ngo 1.26\n",
		filepath.Join(o.root, "bank", "account.go"):      accountCode,
		filepath.Join(o.root, "bank", "account_test.go"): accountTests,
		filepath.Join(o.catalog, "bank.txt"):             "bank/account.go account.withdraw\n" + catalog,
	} {
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var out strings.Builder
	err := run(t.Context(), o, &out)
	return out.String(), err
}

func TestSurvey(t *testing.T) {
	t.Parallel()
	got, err := runOnBank(t, options{packages: []string{"bank"}, files: []string{"bank/account.go"}},
		"\ttest bank TestWithdraw/some\n\t\ta.debit(n) => {}\nbank/account.go account.debit account.deposit\n\tharmless: callers check it\n")
	const want = `bank/account.go account.withdraw
	test bank TestWithdraw/some
		a.closed || n < 0 => true
	survived
		a.closed => false
	not reached
		n < 0 => false
	test bank TestWithdraw/too_much
		min(n, a.balance) => n
	test bank TestWithdraw/some
		min(n, a.balance) => a.balance
bank/account.go account.deposit
	harmless: callers check it
		n < 0 || a.closed => true
		n < 0 => false
		a.closed => false
# 8 mutations: 3 caught, 3 harmless, 2 unexplained
`
	if err != nil || got != want {
		t.Errorf("got %v and:\n%s\nwant:\n%s", err, got, want)
	}
}

func TestCheck(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ test, changes, want string }{
		"caught":       {"TestWithdraw/some", "a.debit(n) => {}\n\t\treturn n => return 0\n\t\tn #4 => 1", "<nil> 1 tests caught all 3 mutations"},
		"survived":     {"TestWithdraw/closed", "a.closed => false", "passes with the mutation"},
		"not reached":  {"TestWithdraw/some", "a.closed => false", "does not reach the guard"},
		"skipped":      {"TestSkipped", "a.closed => false", "was skipped"},
		"renamed":      {"TestWithdraw/all", "a.debit(n) => {}", "does not exist"},
		"always fails": {"TestBroken", "a.debit(n) => {}", "fails without a mutation"},
		"stale":        {"TestWithdraw", "a.frozen => false", `bank.txt:3: account.withdraw has no expression or statement "a.frozen"`},
		"assigned":     {"TestWithdraw", "n #2 => 1", `"n #2" is the target of an assignment`},
		"malformed":    {"TestWithdraw", "a.closed", "bank.txt:3: want"},
		"no test":      {"TestWithdraw\n\tharmless: unused", "a.closed => false", "bank.txt:4: want"},
		"wrong type":   {"TestWithdraw", `a.closed => "no"`, "account.go:9:"},
		"duplicate":    {"TestWithdraw", "a.closed => false\n\t\ta.closed => false", "bank.txt:4: bank/account.go account.withdraw: a.closed => false is listed twice"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			out, err := runOnBank(t, options{}, "\ttest bank "+tc.test+"\n\t\t"+tc.changes+"\n")
			if got := fmt.Sprint(err, " ", out); !strings.Contains(got, tc.want) || (err == nil) != (name == "caught") {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
}

func TestEveryRunMustCatchTheMutation(t *testing.T) {
	t.Parallel()
	for count, want := range map[int]string{1: "caught all", 2: "passes with the mutation"} {
		if out, _ := runOnBank(t, options{count: count}, "\ttest bank TestOnlyOnce\n\t\ta.debit(n) => {}\n"); !strings.Contains(out, want) {
			t.Errorf("%d runs: got %q, want %q", count, out, want)
		}
	}
}

func TestEveryArgumentCounts(t *testing.T) {
	t.Parallel()
	for arg, want := range map[string]string{
		"./bank/account.go":    "<nil>",
		"bank/acount.go":       "is not a file",
		"bank":                 "is not a file",
		"bank/account_test.go": "lists no guard in bank/account_test.go",
		"-survey":              "put -survey before the files",
	} {
		_, err := runOnBank(t, options{files: []string{"bank/account.go", arg}}, "\ttest bank TestWithdraw/some\n\t\ta.debit(n) => {}\n")
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", arg, err, want)
		}
	}
}

func TestCatalogMatchesTheCode(t *testing.T) {
	entries, err := readCatalog("guards")
	if err != nil {
		t.Fatal(err)
	}
	if guards, err := resolve(newSources("../.."), entries); err != nil || len(guards) == 0 {
		t.Errorf("found %d guards; see guards/README.md:\n%v", len(guards), err)
	}
}
