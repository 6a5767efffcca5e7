package zkserver

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// jars lists the class path. Each jar is looked up in the JarsEnv directory, and then in Debian's. The netty jars
// provide TLS. zookeeper.jar comes last because Debian's build refers to the other jars by absolute path.
var jars = []string{
	"slf4j-api", "slf4j-simple", "snappy-java", "metrics-core",
	"netty-handler", "netty-transport", "netty-common", "netty-buffer", "netty-codec",
	"netty-resolver", "netty-transport-native-epoll", "netty-transport-native-unix-common",
	"zookeeper-jute", "zookeeper",
}

const jarDir = "/usr/share/java"

// JarsEnv is the environment variable for a directory of jars that override Debian's jars of the same name. Use it to
// test another version of ZooKeeper.
const JarsEnv = "ZOOKEEPER_JARS"

// ClassPath returns the Java class path for ZooKeeper, its client and any additional jars. If anything is missing, it
// skips the test, or fails it in CI.
func ClassPath(t testing.TB, more ...string) string {
	t.Helper()
	tier.Long(t)
	path, err := FindClassPath(more...)
	testserver.Check(t, err)
	return path
}

// FindClassPath is like ClassPath, but returns a [testserver.NotInstalledError] if anything is missing.
func FindClassPath(more ...string) (string, error) {
	if _, err := exec.LookPath("java"); err != nil {
		return "", testserver.NotInstalledError("ZooKeeper needs Java: " + err.Error())
	}
	var paths []string
	for _, name := range append(jars[:len(jars):len(jars)], more...) {
		path, err := findJar(name)
		if err != nil {
			return "", testserver.NotInstalledError("a jar for ZooKeeper is not installed: " + err.Error())
		}
		paths = append(paths, path)
	}
	return strings.Join(paths, string(os.PathListSeparator)), nil
}

func findJar(name string) (string, error) {
	if dir := os.Getenv(JarsEnv); dir != "" {
		path := filepath.Join(dir, name+".jar")
		if _, err := os.Stat(path); err == nil || name == "zookeeper" { // a fallback would test the wrong version
			return path, err
		}
	}
	path := filepath.Join(jarDir, name+".jar")
	_, err := os.Stat(path)
	return path, err
}
