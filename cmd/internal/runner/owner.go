package runner

import (
	"os"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/input/weblink"
	"github.com/lockctl/lockctl/recipes"
)

// LinkVariable is the environment variable that sets the default for --link.
const LinkVariable = "LOCKCTL_LINK"

// jobLinks are templates for the URL of a CI job, in terms of the environment variables that each CI system sets.
var jobLinks = []string{
	"$" + LinkVariable,
	"$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/actions/runs/$GITHUB_RUN_ID", // also Gitea's and Forgejo's
	"$CI_JOB_URL",                            // GitLab
	"$BUILDKITE_BUILD_URL#$BUILDKITE_JOB_ID", // Buildkite
	"$CIRCLE_BUILD_URL",                      // CircleCI
	"$TRAVIS_JOB_WEB_URL",                    // Travis CI
	"$DRONE_BUILD_LINK",                      // Drone
	"$CI_PIPELINE_URL",                       // Woodpecker
	"$SYSTEM_COLLECTIONURI$SYSTEM_TEAMPROJECT/_build/results?buildId=$BUILD_BUILDID", // Azure Pipelines
	"$BUILD_URL", // Jenkins, TeamCity
}

// jobLink returns the URL of the current CI job, or "". It skips invalid URLs, which should not make a command fail.
func jobLink(env *cmdutil.Env) string {
	for _, template := range jobLinks {
		missing := false
		link := os.Expand(template, func(name string) string {
			value := env.Getenv(name)
			missing = missing || value == ""
			return value
		})
		if !missing && weblink.Problem(link) == "" {
			return link
		}
	}
	return ""
}

// withPodIdentity adds the pod and node names to owner when running in Kubernetes. The host name is not enough, because
// a pod can override it.
func withPodIdentity(env *cmdutil.Env, owner recipes.Owner) recipes.Owner {
	if env.Getenv("KUBERNETES_SERVICE_HOST") == "" {
		return owner
	}
	owner.Host = env.Getenv("POD_NAME")
	if node := env.Getenv("NODE_NAME"); node != "" && owner.Label == "" {
		owner.Label = "node " + node
	}
	return owner
}
