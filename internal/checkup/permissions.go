package checkup

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/internal/permission"
)

// GrantRemedy is the remedy for a missing permission.
const GrantRemedy = "grant the permissions that " + permission.PagePath + " lists"

// A Probe checks one permission without using it. It returns "" if the user has it, and otherwise describes it with the backend's
// own names.
type Probe func(permission.Permission) (missing string, err error)

// LeasesOnly reports whether the URL selects the lease client.
func (s Scope) LeasesOnly() bool { return s.report.Leases }

// Denied records that the user lacks a permission without which nothing else can be checked.
func (s Scope) Denied(missing string) {
	s.Add(Permissions, Critical, GrantRemedy, "the user cannot use the backend without %s", missing)
}

// A shortfall is what the user lacks for some uses.
type shortfall struct {
	uses     []permission.Use
	missing  string
	severity Severity
}

// CheckPermissions reports the uses in a store's table for which the user lacks a permission. needsSetup means that the
// user would first have to create the backend's tables.
func (s Scope) CheckPermissions(table permission.Store, needsSetup bool, probe Probe) {
	var found []shortfall
	var checked []permission.Use
	probed := map[permission.Permission]string{}
	for _, row := range table.Rows {
		uses, severity := s.report.expected(row, needsSetup)
		if len(uses) == 0 {
			continue
		}
		missing, err := missingOf(row, probed, probe)
		if err != nil {
			s.Unknown(Permissions, err, "")
			return
		}
		checked = append(checked, uses...)
		same := slices.IndexFunc(found, func(f shortfall) bool { return f.missing == missing && f.severity == severity })
		if same >= 0 {
			found[same].uses = append(found[same].uses, uses...)
		} else if missing != "" {
			found = append(found, shortfall{uses, missing, severity})
		}
	}
	for _, f := range found {
		remedy := GrantRemedy
		if len(s.report.Needs) == 0 {
			remedy += ", or list the user's purposes with --needs"
		}
		s.Add(Permissions, f.severity, remedy, "for %s, the user lacks %s", permission.Names(f.uses), f.missing)
	}
	unsupported := slices.DeleteFunc(slices.Clone(s.report.Needs), func(u permission.Use) bool { return !u.IsRecipe() || slices.Contains(checked, u) })
	if len(unsupported) > 0 {
		s.Add(Permissions, Critical, "use a full store, without leases=true", "the backend does not support %s", permission.Names(unsupported))
	} else if len(found) == 0 {
		s.OK(Permissions, "the user has the permissions for %s", cmp.Or(permission.Names(checked), permission.Names(s.report.Needs)))
	}
}

// expected returns the uses of a row that the report covers, and the severity of lacking a permission for them.
func (r *Report) expected(row permission.Row, needsSetup bool) ([]permission.Use, Severity) {
	uses, isSetup := slices.Clone(row.Uses), slices.Contains(row.Uses, permission.Setup)
	switch {
	case isSetup && needsSetup:
		return uses, Critical
	case isSetup: // a driver can check it only while tables are missing
		return nil, OK
	case len(r.Needs) > 0:
		return slices.DeleteFunc(uses, func(u permission.Use) bool { return !slices.Contains(r.Needs, u) }), Critical
	case slices.Contains(uses, permission.Locks):
		return uses, Critical
	case slices.ContainsFunc(uses, permission.Use.IsRecipe):
		return uses, Warning
	}
	return uses, Info
}

// missingOf lists the permissions of a row that the user lacks. probed caches the results of probe.
func missingOf(row permission.Row, probed map[permission.Permission]string, probe Probe) (string, error) {
	var all []string
	for _, p := range row.Needs {
		if _, known := probed[p]; !known {
			missing, err := probe(p)
			if err != nil {
				return "", err
			}
			probed[p] = missing
		}
		if probed[p] != "" && !slices.Contains(all, probed[p]) {
			all = append(all, probed[p])
		}
	}
	return strings.Join(all, ", "), nil
}
