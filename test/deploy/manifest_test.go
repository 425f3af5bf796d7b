//go:build linux && deploy

package deploy

import (
	"errors"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"gopkg.in/yaml.v3"
)

// manifest is a Kubernetes object of any kind that the chart has, as far as the tests read it.
type manifest struct {
	Kind     string
	Metadata struct{ Name, Namespace string }
	Data     map[string]string
	Spec     struct {
		Selector yaml.Node
		// Service
		ClusterIP       string `yaml:"clusterIP"`
		PublishNotReady bool   `yaml:"publishNotReadyAddresses"`
		Ports           []struct {
			Port       string
			TargetPort string `yaml:"targetPort"`
		}
		// PodDisruptionBudget
		MinAvailable int `yaml:"minAvailable"`
		// NetworkPolicy
		Ingress []struct {
			Ports []struct{ Port string }
			From  []any
		}
		// CronJob
		ConcurrencyPolicy string `yaml:"concurrencyPolicy"`
		Job               struct {
			Spec struct{ Template podTemplate }
		} `yaml:"jobTemplate"`
		// StatefulSet
		ServiceName         string `yaml:"serviceName"`
		Replicas            int
		Ordinals            struct{ Start int }
		PodManagementPolicy string                `yaml:"podManagementPolicy"`
		UpdateStrategy      struct{ Type string } `yaml:"updateStrategy"`
		Template            podTemplate
		Claims              []struct{ Metadata struct{ Name string } } `yaml:"volumeClaimTemplates"`
	}
}

type podTemplate struct {
	Metadata struct{ Labels map[string]string }
	Spec     struct {
		Security struct {
			User    uint32 `yaml:"runAsUser"`
			Group   uint32 `yaml:"runAsGroup"`
			FSGroup int    `yaml:"fsGroup"`
		} `yaml:"securityContext"`
		Grace      int `yaml:"terminationGracePeriodSeconds"`
		Containers []containerSpec
		Volumes    []struct {
			Name      string
			ConfigMap struct{ Name string } `yaml:"configMap"`
			Secret    struct {
				Name  string `yaml:"secretName"`
				Mode  uint32 `yaml:"defaultMode"`
				Items []struct{ Key string }
			}
			Projected projection
		}
	}
}

type projection struct {
	Mode    uint32 `yaml:"defaultMode"`
	Sources []struct {
		Token     struct{ Path string } `yaml:"serviceAccountToken"`
		ConfigMap struct{ Name string } `yaml:"configMap"`
	}
}

type containerSpec struct {
	Args []string
	Env  []struct {
		Name, Value string
		From        struct {
			Field struct {
				Path string `yaml:"fieldPath"`
			} `yaml:"fieldRef"`
		} `yaml:"valueFrom"`
	}
	Ports []struct {
		Name string
		Port string `yaml:"containerPort"`
	}
	Startup   probe `yaml:"startupProbe"`
	Liveness  probe `yaml:"livenessProbe"`
	Readiness probe `yaml:"readinessProbe"`
	Mounts    []struct {
		Name string
		Path string `yaml:"mountPath"`
	} `yaml:"volumeMounts"`
}

type probe struct {
	Get struct{ Path, Port, Scheme string } `yaml:"httpGet"`
}

// selects reports whether a Service, a budget or a StatefulSet chooses the pods of a template.
func (m manifest) selects(t *testing.T, pods podTemplate) bool {
	var want struct {
		Labels map[string]string `yaml:"matchLabels"`
	}
	if m.Kind == "Service" {
		require.NoError(t, m.Spec.Selector.Decode(&want.Labels))
	} else {
		require.NoError(t, m.Spec.Selector.Decode(&want))
	}
	require.NotEmpty(t, want.Labels)
	for key, value := range want.Labels {
		if pods.Metadata.Labels[key] != value {
			return false
		}
	}
	return true
}

// release is the objects of the chart, by KIND/NAME.
type release map[string]manifest

// helm returns a command of Helm for the chart, with values like "full.replicas=3", or the paths of their files.
func helm(command string, values ...string) *exec.Cmd {
	args := append(strings.Fields(command), filepath.Join(repository, "docs/deploy/helm/tierq"),
		"--namespace", "shop", "--set", "image.repository=tierq,image.tag=test")
	for _, v := range values {
		if filepath.IsAbs(v) {
			args = append(args, "--values", v)
		} else {
			args = append(args, "--set", v)
		}
	}
	return exec.Command("helm", args...)
}

// render lints and renders the chart as the release tierq.
func render(t *testing.T, values ...string) release {
	t.Helper()
	output(t, helm("lint --strict", values...))
	r := release{}
	for d := yaml.NewDecoder(strings.NewReader(output(t, helm("template tierq", values...)))); ; {
		var m manifest
		err := d.Decode(&m)
		if errors.Is(err, io.EOF) {
			return r
		}
		require.NoError(t, err)
		r[m.Kind+"/"+m.Metadata.Name] = m
	}
}
