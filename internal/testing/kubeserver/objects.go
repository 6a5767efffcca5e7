package kubeserver

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// An Object is a Kubernetes object, or a part of one.
type Object = map[string]any

// Do sends a request as the admin user, and fails the test on an error.
func (s *Server) Do(t testing.TB, method, path string, in, out any) {
	t.Helper()
	testserver.Check(t, s.API.Do(testwait.Context(t), method, path, in, out))
}

// Namespace creates a namespace that enforces the restricted Pod Security Standard, and returns its name.
func (s *Server) Namespace(t testing.TB) string {
	t.Helper()
	name := fmt.Sprint("test-", s.names.Add(1))
	s.Do(t, http.MethodPost, "/api/v1/namespaces", Object{"metadata": Object{
		"name": name, "labels": Object{"pod-security.kubernetes.io/enforce": "restricted"},
	}}, nil)
	return name
}

// Create creates the objects of a manifest in a namespace. An unknown field fails the test.
func (s *Server) Create(t testing.TB, namespace, manifest string) {
	t.Helper()
	for documents := yaml.NewDecoder(strings.NewReader(manifest)); ; {
		var object Object
		err := documents.Decode(&object)
		if errors.Is(err, io.EOF) {
			return
		}
		testserver.Check(t, err)
		root := "apis"
		if object["apiVersion"] == "v1" {
			root = "api"
		}
		path := fmt.Sprintf("/%s/%s/namespaces/%s/%ss", root, object["apiVersion"], namespace, object["kind"])
		s.Do(t, http.MethodPost, strings.ToLower(path)+"?fieldValidation=Strict", object, nil)
	}
}

// Token returns a bearer token for a service account, after all existing role bindings have taken effect.
func (s *Server) Token(t testing.TB, namespace, account string) string {
	t.Helper()
	// The authorizer sees roles and bindings in order, so once a new pair takes effect, all earlier ones have too.
	last := fmt.Sprint("last-", s.names.Add(1))
	s.Grant(t, namespace, last, `{apiGroups: [test], resources: [test], verbs: [get]}`)
	testwait.Eventually(t, "the roles to take effect", func() bool {
		var review struct{ Status struct{ Allowed bool } }
		s.Do(t, http.MethodPost, "/apis/authorization.k8s.io/v1/subjectaccessreviews", Object{"spec": Object{
			"user":               "system:serviceaccount:" + namespace + ":" + last,
			"resourceAttributes": Object{"namespace": namespace, "group": "test", "resource": "test", "verb": "get"},
		}}, &review)
		return review.Status.Allowed
	})
	var request struct{ Status struct{ Token string } }
	s.Do(t, http.MethodPost, "/api/v1/namespaces/"+namespace+"/serviceaccounts/"+account+"/token", Object{}, &request)
	return request.Status.Token
}

// Grant creates a service account and binds it to a role with the given YAML rules.
func (s *Server) Grant(t testing.TB, namespace, account, rules string) {
	t.Helper()
	s.Create(t, namespace, fmt.Sprintf(`
{apiVersion: v1, kind: ServiceAccount, metadata: {name: %[1]s}}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: %[1]s}, rules: [%[2]s]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: %[1]s},
 roleRef: {kind: Role, name: %[1]s}, subjects: [{kind: ServiceAccount, name: %[1]s}]}`, account, rules))
}
