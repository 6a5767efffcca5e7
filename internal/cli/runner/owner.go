package runner

import (
	"os"

	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/weblink"
	"github.com/lockctl/lockctl/recipes"
)

// LinkVariable is the environment variable that sets the default for --link.
const LinkVariable = "LOCKCTL_LINK"

// jobLinks are how CI systems tell their jobs where they can be seen, in the variables that they set.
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

// jobLink is the page of the CI job that this is, "" if it is none. What is no link is passed over, as nobody's work should
// fail for it.
func jobLink(env *cmdutil.Env) string {
	for _, form := range jobLinks {
		missing := false
		link := os.Expand(form, func(name string) string {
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

// withPodIdentity has an owner in Kubernetes name its pod and node. The host's name is that of the pod only by default.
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
