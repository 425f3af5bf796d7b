// Package deploy installs and runs what a release ships: the Debian package, `go install`, the image, the compose file
// and the Helm chart. Run the tests with `make deploy-test`, as root.
//
// The tests need no container engine. A container is a process with a root directory, user and network namespace of its
// own. The whole run lives in private namespaces, so it touches neither the machine's network nor its mounts.
package deploy
