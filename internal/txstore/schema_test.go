package txstore_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestSchemaStateOf(t *testing.T) {
	t.Parallel()
	for want, errs := range map[txstore.SchemaState][][]error{
		txstore.SchemaCurrent:    {nil},
		txstore.SchemaUnusable:   {{recipes.ErrUnavailable}, {recipes.ErrInvalid}, {recipes.ErrDenied, recipes.ErrNoStore}, {driver.ErrDenied, recipes.ErrNoStore}},
		txstore.SchemaMissing:    {{recipes.ErrInvalid, recipes.ErrNoStore}, {recipes.ErrUnavailable, recipes.ErrNoStore}},
		txstore.SchemaIncomplete: {{recipes.ErrInvalid, txstore.ErrIncomplete}, {recipes.ErrNoStore, txstore.ErrIncomplete}},
	} {
		for _, sentinels := range errs {
			assert.Equal(t, want, txstore.SchemaStateOf(errors.Join(sentinels...)), "%q", sentinels)
		}
	}
}

func TestSchemaPrepare(t *testing.T) {
	t.Parallel()
	unusable, failed := errors.New("unusable"), errors.New("failed")
	const refused = "probe unusable"
	for _, test := range []struct {
		state                     txstore.SchemaState
		probed                    error
		existing, migrated, fails string // the calls and the error
	}{
		{txstore.SchemaCurrent, nil, "probe", "probe", "probe"},
		{txstore.SchemaSlow, nil, "probe", "migrate", "migrate probe warn(failed)"},
		{txstore.SchemaOutdated, nil, "probe warn(<nil>)", "migrate", "migrate probe warn(failed)"},
		{txstore.SchemaOutdated, unusable, refused, "migrate", "migrate " + refused},
		{txstore.SchemaMissing, unusable, refused, "migrate", "migrate failed"},
		{txstore.SchemaIncomplete, unusable, refused, "migrate", "migrate failed"},
		{txstore.SchemaUnusable, unusable, refused, refused, refused},
	} {
		var log []string
		step := func(name string, result error) func(context.Context) error {
			return func(context.Context) error {
				log = append(log, name)
				return result
			}
		}
		prepare := func(existing bool, migrate func(context.Context) error) string {
			log = nil
			s := txstore.Schema{State: test.state, Probe: step("probe", test.probed), Migrate: migrate}
			s.Warning = func(failure error) string { return fmt.Sprintf("warn(%v)", failure) }
			if err := s.Prepare(t.Context(), existing, func(problem string) { log = append(log, problem) }); err != nil {
				log = append(log, err.Error())
			}
			return strings.Join(log, " ")
		}
		assert.Equal(t, test.existing, prepare(true, step("migrate", nil)), "state %d", test.state)
		assert.Equal(t, test.existing, prepare(false, nil), "state %d", test.state)
		assert.Equal(t, test.migrated, prepare(false, step("migrate", nil)), "state %d", test.state)
		assert.Equal(t, test.fails, prepare(false, step("migrate", failed)), "state %d", test.state)
	}
	assert.Same(t, unusable, txstore.SchemaOf(unusable).Prepare(t.Context(), false, nil))
	assert.NoError(t, txstore.Schema{State: txstore.SchemaOutdated}.Prepare(t.Context(), true, nil))
}
