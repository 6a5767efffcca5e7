// Package podlabel keeps a label on the pod of an election's leader, so that a Service can select that pod.
//
// An annotation with the same key names the election. A label without that annotation belongs to something else and is
// never changed, because a pod that loses a label in its Deployment's selector would be replaced repeatedly.
package podlabel

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/connect/kubeapi"
	"github.com/lockctl/lockctl/recipes"
)

const (
	checkInterval = 10 * time.Second // a former leader's delayed request may still change the labels
	retryDelay    = time.Second
)

// A Label is the label of one election, as seen from one pod.
type Label struct {
	key, value    string
	election, pod string

	api  *kubeapi.Client
	path string // API path of the namespace's pods
}

// Open parses a KEY=VALUE label and removes it from the pod, where a killed container may have left it. This also checks
// the permissions before the campaign starts. Errors wrap recipes.ErrInvalid, ErrDenied or ErrUnavailable.
func Open(ctx context.Context, label, election, pod string) (*Label, error) {
	key, value, ok := strings.Cut(label, "=")
	if !ok || len(validation.IsQualifiedName(key))+len(validation.IsValidLabelValue(value)) > 0 {
		return nil, invalid("%.80q is not a valid Kubernetes label: expected KEY=VALUE, such as leader=billing", label)
	}
	config, namespace, err := kubeapi.LoadInCluster()
	if err != nil {
		return nil, err
	}
	l := &Label{key: key, value: value, election: election, pod: pod, path: "/api/v1/namespaces/" + url.PathEscape(namespace) + "/pods"}
	l.api, err = kubeapi.New(config)
	if err != nil {
		return nil, err
	}
	if err := l.api.Connect(ctx, 0, l.prepare); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

func invalid(format string, args ...any) error {
	return &recipes.InvalidError{Field: "pod label", Problem: fmt.Sprintf(format, args...)}
}

func (l *Label) prepare(ctx context.Context) error {
	own, err := l.list(ctx, "fieldSelector", "metadata.name="+l.pod)
	if err != nil {
		return err
	}
	if len(own) == 0 {
		return invalid("requires a pod, but pod %q was not found: set POD_NAME", l.pod)
	}
	if _, has := own[0].Labels[l.key]; has && own[0].Annotations[l.key] != l.election {
		return invalid("%q is already set on the pod for another purpose: choose a different key", l.key)
	}
	return l.patch(ctx, l.pod, "", false)
}

// Close closes the connections to the API server.
func (l *Label) Close() { l.api.Disconnect() }

// Remove removes the label from the pod. It sends its request even if the API server throttled an earlier one, because
// a former leader that keeps the label keeps receiving traffic.
func (l *Label) Remove(ctx context.Context) error {
	return l.patch(kubeapi.WithDue(ctx, time.Now()), l.pod, "", false)
}

// Keep keeps the label on this pod, and off all others, until lead is canceled. It calls failed with the first error of
// each series of failures.
func (l *Label) Keep(lead context.Context, failed func(error)) {
	for failing := false; lead.Err() == nil; {
		ctx, cancel := context.WithTimeout(lead, checkInterval)
		err := l.move(ctx)
		cancel()
		switch {
		case err == nil:
			failing = false
			retry.Sleep(lead, checkInterval)
		case errors.Is(err, kubeapi.ErrConflict), lead.Err() != nil:
		default:
			if !failing {
				failed(err)
			}
			failing = true
			retry.Sleep(lead, retryDelay)
		}
	}
}

// move labels this pod and unlabels former leaders, which cannot do so themselves if they are dead or partitioned.
func (l *Label) move(ctx context.Context) error {
	labeled, err := l.list(ctx, "labelSelector", l.key+"="+l.value)
	if err != nil {
		return err
	}
	has := false
	for _, pod := range labeled {
		switch {
		case pod.Name == l.pod:
			has = true
		case pod.Annotations[l.key] == l.election:
			// The version check keeps a delayed request from unlabeling a later leader.
			if err := l.patch(ctx, pod.Name, pod.ResourceVersion, false); err != nil && !errors.Is(err, kubeapi.ErrNotFound) {
				return err
			}
		}
	}
	if has {
		return nil
	}
	return l.patch(ctx, l.pod, "", true)
}

func (l *Label) list(ctx context.Context, by, selector string) ([]metav1.PartialObjectMetadata, error) {
	var pods metav1.PartialObjectMetadataList
	err := l.api.Do(ctx, http.MethodGet, l.path+"?"+by+"="+url.QueryEscape(selector), nil, &pods)
	return pods.Items, err
}

// patch sets or removes a pod's label. If version is not empty, the pod must have that resource version.
func (l *Label) patch(ctx context.Context, pod, version string, set bool) error {
	type object = map[string]any
	var label, annotation any // null deletes the key
	if set {
		label, annotation = l.value, l.election
	}
	metadata := object{"labels": object{l.key: label}, "annotations": object{l.key: annotation}}
	if version != "" {
		metadata["resourceVersion"] = version
	}
	return l.api.Do(ctx, http.MethodPatch, l.path+"/"+url.PathEscape(pod), object{"metadata": metadata}, nil)
}
