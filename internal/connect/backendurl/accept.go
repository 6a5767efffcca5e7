package backendurl

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/recipes"
)

// AcceptParam is the parameter with which a deployment accepts risks that a driver otherwise refuses or guards against. Its value
// is a comma-separated list, and each store defines its own risks.
const AcceptParam = "accept"

// ParseAccept returns the risks in the value of AcceptParam, which may be empty. It returns a *recipes.InvalidError if one
// is not known.
func ParseAccept(value string, known []string) ([]string, error) {
	if value == "" {
		return nil, nil
	}
	risks := strings.Split(value, ",")
	return risks, CheckRisks("the backend URL's "+AcceptParam, risks, known)
}

// CheckRisks returns a *recipes.InvalidError for the given field if one of the risks is not known.
func CheckRisks(field string, risks, known []string) error {
	for _, risk := range risks {
		if !slices.Contains(known, risk) {
			return &recipes.InvalidError{Field: field, Problem: fmt.Sprintf("names the unknown risk %.40q; valid risks are %s", risk, strings.Join(known, ", "))}
		}
	}
	return nil
}

// AcceptAdvice is the last remedy in an error that accepting the risks would avoid.
func AcceptAdvice(risks ...string) string {
	return "take the risk with " + AcceptParam + "=" + strings.Join(risks, ",") + " in the URL"
}
