// Package values defines the commands get, set and cas.
package values

import (
	"context"
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
)

// NewGetCommand returns "lockctl get".
func NewGetCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "get NAME",
		Short: "Print the value of a register (a shared value)",
		Long: `Print the value of a register, which is a small, versioned value shared through the backend. The value is
printed as it was set, followed by a newline unless it ends with one. On a terminal, control characters are
escaped. With -o json, the output includes the version, which "lockctl cas" requires.

Exits with code 75 if the register has no value.`,
		Example: `  lockctl get config/limit`,
		Args:    cmdline.NameArgs(1, 1),
		RunE: cmdrun.WithReader(env, backend.ShortTimeout, func(ctx context.Context, c *backend.Conn, args []string) error {
			r, err := recipes.NewRegister[json.RawMessage](c.Recipes, args[0])
			if err != nil {
				return err
			}
			v, err := r.Get(ctx)
			switch {
			case err != nil:
				return err
			case v.Version == 0:
				return cmdutil.Errorf(cmdutil.ExitNotAcquired, "register %q has no value", args[0])
			}
			if env.JSON() {
				return output.WriteJSON(env, newRegisterJSON(c, args[0], v))
			}
			return writeValue(env, v.Value)
		}),
	}
}

// writeValue prints a value line by line, because WriteLine escapes line breaks on a terminal.
func writeValue(env *cmdutil.Env, value json.RawMessage) error {
	for line := range strings.SplitSeq(strings.TrimSuffix(output.PlainValue(value), "\n"), "\n") {
		if err := output.WriteLine(env, line); err != nil {
			return err
		}
	}
	return nil
}

// NewSetCommand returns "lockctl set".
func NewSetCommand(env *cmdutil.Env) *cobra.Command {
	var text bool
	cmd := &cobra.Command{
		Use:   "set NAME VALUE|-",
		Short: "Set the value of a register",
		Long: `Set the value of a register unconditionally, and print the new version. A register is a small, versioned
value shared through the backend.

VALUE keeps its whitespace and quotes. Go programs and -o json see it as JSON if it is valid JSON, and as a
string otherwise. A number with an exponent, such as 7401e52, is also a string, because it is more likely
to be a commit hash. Use "-" to read the value from standard input.`,
		Example: `  lockctl set config/limit 20
  lockctl set config/hosts - <hosts.json
  lockctl set config/greeting --text "$GREETING"`,
		Args: cmdline.UsageArgs("set NAME VALUE|-", 2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			data, err := cmdline.ReadValue(env, args[1], text)
			if err != nil {
				return err
			}
			return runSet(cmd.Context(), env, args[0], data, nil)
		},
	}
	cmdline.AddTextFlag(cmd.Flags(), &text, "VALUE")
	return cmd
}

// NewCasCommand returns "lockctl cas".
func NewCasCommand(env *cmdutil.Env) *cobra.Command {
	var text bool
	cmd := &cobra.Command{
		Use:   "cas NAME VERSION VALUE|-",
		Short: "Set a register only if its version matches (compare-and-swap)",
		Long: `Set the value of a register only if its current version is VERSION, and print the new version. VALUE is
interpreted as in "lockctl set".

Use the version printed by "lockctl get -o json", "lockctl set" or "lockctl cas". Version 0 matches a
register that has no value.

Exits with code 75 if the version does not match.`,
		Example: `  lockctl cas config/limit 0 20
  lockctl cas config/limit 45 21`,
		Args: cmdline.UsageArgs("cas NAME VERSION VALUE|-", 3, 3),
		RunE: func(cmd *cobra.Command, args []string) error {
			version, err := strconv.ParseUint(strings.TrimSpace(args[1]), 10, 64)
			if err != nil {
				return cmdutil.UsageErrorf("version %q is not a number", args[1])
			}
			data, err := cmdline.ReadValue(env, args[2], text)
			if err != nil {
				return err
			}
			return runSet(cmd.Context(), env, args[0], data, &version)
		},
	}
	cmdline.AddTextFlag(cmd.Flags(), &text, "VALUE")
	return cmd
}

// runSet sets the value of a register. If version is not nil, the register must be at that version.
func runSet(ctx context.Context, env *cmdutil.Env, name string, data json.RawMessage, version *uint64) (err error) {
	ctx, c, err := backend.Connect(ctx, env, backend.ShortTimeout)
	if err != nil {
		return err
	}
	defer c.Close(&err)
	o := cmdrun.NewOperator(env, c)
	o.Silent = !cmdutil.IsTerminal(env.Stderr) // writes by scripts would flood the audit log
	v, err := o.SetValue(ctx, name, data, version, "")
	switch {
	case err != nil && version != nil:
		return explain.ConflictAsNotAcquired(err)
	case err != nil:
		return err
	}
	return cmdrun.WriteResult(env, statejson.Token(v.Version), newRegisterJSON(c, name, v))
}

func newRegisterJSON(c *backend.Conn, name string, v recipes.Versioned[json.RawMessage]) registerJSON {
	return registerJSON{
		Header:  output.NewHeader(c, name),
		Version: statejson.Token(v.Version), Value: v.Value, By: &v.By, At: statejson.Time(v.At),
	}
}

// registerJSON is the JSON output of get, set and cas.
type registerJSON struct {
	output.Header
	Version string          `json:"version"`     // the version, which increases with each write
	Value   json.RawMessage `json:"value"`       // the register's value
	By      *recipes.Owner  `json:"by"`          // the last writer
	At      time.Time       `json:"at,omitzero"` // the time of the last write, by the writer's clock
}
