package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/recipes"
)

func (a *app) getCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "get NAME",
		Short: "Print the value of a register (a shared value)",
		Long: `Print the value of a register, which is a small, versioned value shared through the backend. A string is
printed without quotes, and any other value as JSON. On a terminal, control characters are escaped. With
-o json, the output includes the version, which "lockctl cas" requires.

Exits with code 75 if the register has no value.`,
		Example: `  lockctl get config/limit`,
		Args:    arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.get(cmd.Context(), args[0])
		},
	}
}

func (a *app) setCommand() *cobra.Command {
	var text bool
	cmd := &cobra.Command{
		Use:   "set NAME VALUE|-",
		Short: "Set the value of a register",
		Long: `Set the value of a register unconditionally, and print the new version. A register is a small, versioned
value shared through the backend.

VALUE is stored as JSON if it is valid JSON, and as a string otherwise. A number with an exponent, such as
7401e52, is also stored as a string, because it is more likely to be a commit hash. Use "-" to read the
value from standard input.`,
		Example: `  lockctl set config/limit 20
  lockctl set config/hosts - <hosts.json
  lockctl set config/greeting --text "$GREETING"`,
		Args: values("set NAME VALUE|-", 2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			data, err := a.readValue(args[1], text)
			if err != nil {
				return err
			}
			return a.set(cmd.Context(), args[0], data, nil)
		},
	}
	textFlag(cmd.Flags(), &text, "VALUE")
	return cmd
}

func (a *app) casCommand() *cobra.Command {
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
		Args: values("cas NAME VERSION VALUE|-", 3, 3),
		RunE: func(cmd *cobra.Command, args []string) error {
			version, err := strconv.ParseUint(args[1], 10, 64)
			if err != nil {
				return usageError("version %q is not a number", args[1])
			}
			data, err := a.readValue(args[2], text)
			if err != nil {
				return err
			}
			return a.set(cmd.Context(), args[0], data, &version)
		},
	}
	textFlag(cmd.Flags(), &text, "VALUE")
	return cmd
}

func (a *app) get(ctx context.Context, name string) (err error) {
	ctx, c, err := a.connect(ctx, briefly)
	if err != nil {
		return err
	}
	defer c.close(&err)
	r, err := recipes.NewRegister[json.RawMessage](c.client, name)
	if err != nil {
		return err
	}
	v, err := r.Get(ctx)
	switch {
	case err != nil:
		return err
	case v.Version == 0:
		return &exit{exitNotAcquired, fmt.Errorf("register %q has no value", name)}
	}
	return a.writeRegister(c, name, v, briefValue(v.Value))
}

// set writes the value of a register, if it is still at the version, nil for any.
func (a *app) set(ctx context.Context, name string, data json.RawMessage, version *uint64) (err error) {
	ctx, c, err := a.connect(ctx, briefly)
	if err != nil {
		return err
	}
	defer c.close(&err)
	o := a.operator(c)
	o.Silent = !isTerminal(a.Stderr) // scripts write registers all the time
	v, err := o.SetValue(ctx, name, data, version, "")
	switch {
	case err != nil && version != nil:
		return conflicting(err)
	case err != nil:
		return err
	}
	return a.writeRegister(c, name, v, statejson.Token(v.Version))
}

type value = recipes.Versioned[json.RawMessage]

// writeRegister writes the text, and all there is with -o json.
func (a *app) writeRegister(c *connection, name string, v value, text string) error {
	if !a.json() {
		return a.writePlain(text)
	}
	by := v.By
	return a.writeJSON(registerJSON{
		Backend: c.backend.name(), Engine: c.client.Engine(), Name: name,
		Version: statejson.Token(v.Version), Value: v.Value, By: &by, At: statejson.Time(v.At),
	})
}

// registerJSON is a register: what get, set and cas write.
type registerJSON struct {
	Backend string          `json:"backend"`
	Engine  string          `json:"engine"`
	Name    string          `json:"name"`
	Version string          `json:"version"`
	Value   json.RawMessage `json:"value"`
	By      *recipes.Owner  `json:"by"`
	At      time.Time       `json:"at,omitzero"`
}

// writePlain writes a line of text that another process wrote.
func (a *app) writePlain(text string) error {
	if isTerminal(a.Stdout) {
		text = termtext.Escape(text)
	}
	_, err := fmt.Fprintln(a.Stdout, text)
	return err
}
