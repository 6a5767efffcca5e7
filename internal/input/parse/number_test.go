package parse_test

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/input/parse"
)

func TestInt(t *testing.T) {
	for text, want := range map[string]int64{
		"5": 5, "-5": -5, "+5": 5, " 5\r\n": 5, "0": 0, "010": 10, "08": 8, "-010": -10, "0_10": 10, "1_000": 1000, "0x10": 16, "0o10": 8,
		"1e6": 1e6, "5.0": 5, "9223372036854775807": math.MaxInt64,
	} {
		got, err := parse.Int64(text)
		require.NoError(t, err, "%q", text)
		require.Equal(t, want, got, "%q", text)
	}
	for want, texts := range map[string][]string{
		"not an integer":       {"", "-", "_", "_1", "--1", "five", "1.5", "0.001", "1,5", "10k", "5s", "1 2", "Inf", "NaN", "1e-1"},
		"thousands separators": {"1,000", "1.000", "1 000", "1'000", "-1.000.000"},
		"out of range":         {"9223372036854775808", "1e19", "9007199254740993.0"},
	} {
		for _, text := range texts {
			_, err := parse.Int64(text)
			require.ErrorContains(t, err, want, "%q", text)
		}
	}
}

func TestIntBetween(t *testing.T) {
	for text, valid := range map[string]bool{"0": false, "1": true, "010": true, "11": false, "x": false} {
		_, err := parse.IntBetween(text, 1, 10)
		require.Equal(t, valid, err == nil, "%q: %v", text, err)
	}
}

func TestSize(t *testing.T) {
	for text, want := range map[string]int64{
		"500MiB": 500 << 20, "500 mib": 500 << 20, "500Mi": 500 << 20, "500M": 500 << 20, "1.5GB": 15e8, "2gb": 2e9, "1T": 1 << 40, "64k": 64 << 10,
		"": 0, "500": 0, "1m": 0, "MiB": 0, "0MB": 0, "-1GB": 0, "1,5GB": 0, "5B": 0, "5XB": 0, "5MX": 0, "5é": 0, "InfGB": 0, "NaN GB": 0, "9999999999TB": 0,
	} {
		got, err := parse.Size(text)
		require.Equal(t, want == 0, err != nil, "%q: %v", text, err)
		require.Equal(t, want, got, "%q", text)
	}
}

func TestBool(t *testing.T) {
	for text, want := range map[string]bool{"true": true, "True": true, "1": true, "yes": true, "ON ": true, "false": false, "0": false, "No": false, "off": false} {
		got, err := parse.Bool(text)
		require.NoError(t, err, "%q", text)
		require.Equal(t, want, got, "%q", text)
	}
	for _, text := range []string{"", "2", "ture", "maybe"} {
		_, err := parse.Bool(text)
		require.Error(t, err, "%q", text)
	}
}
