package plainhttp

import (
	"flag"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"gopkg.in/yaml.v3"
)

var rewrite = flag.Bool("rewrite", false, "copy openapi.yaml to docs/reference")

func TestOpenAPIPage(t *testing.T) {
	const page = "../../../docs/reference/openapi.yaml"
	want := "# A copy of node/internal/plainhttp/openapi.yaml, made by `make docs`; do not edit.\n" + string(openAPI)
	if *rewrite {
		require.NoError(t, os.WriteFile(page, []byte(want), 0o644))
	}
	got, err := os.ReadFile(page)
	require.NoError(t, err)
	require.Equal(t, want, string(got), "run `make docs`")
}

// spec is a place in the OpenAPI file.
type spec struct {
	root  map[string]any
	value any
}

// at goes down by keys, and follows each $ref.
func (s spec) at(keys ...string) spec {
	object, _ := s.value.(map[string]any)
	if ref, ok := object["$ref"].(string); ok {
		return spec{s.root, s.root}.at(append(strings.Split(ref, "/")[1:], keys...)...)
	}
	if len(keys) == 0 {
		return s
	}
	return spec{s.root, object[keys[0]]}.at(keys[1:]...)
}

func (s spec) keys() []string {
	object, _ := s.value.(map[string]any)
	return slices.Sorted(maps.Keys(object))
}

func TestOpenAPIEqualsTheRoutes(t *testing.T) {
	var root map[string]any
	require.NoError(t, yaml.Unmarshal(openAPI, &root))
	paths := spec{root, root}.at("paths")
	require.Len(t, paths.keys(), len(routes)+1)
	lookup := paths.at(jobsPath+"{id}", "get", "responses", "200", "content", jsonType, "schema")
	requireSchema(t, reflect.TypeFor[foundJob](), lookup)
	require.Equal(t, []string{"delete", "get"}, paths.at(jobsPath+"{id}").keys())
	cancel := paths.at(jobsPath+"{id}", "delete", "responses", "200", "content", jsonType, "schema")
	requireSchema(t, reflect.TypeFor[cancelled](), cancel)
	answers := map[string]any{"messages": published{}, "receive": received{}}
	for name, route := range routes {
		require.Equal(t, []string{"post"}, paths.at(queuesPath+"{queue}/"+name).keys(), name)
		operation := paths.at(queuesPath+"{queue}/"+name, "post")
		parameters := map[any][]string{}
		for _, p := range operation.at("parameters").value.([]any) {
			in := spec{root, p}.at("in").value
			parameters[in] = append(parameters[in], spec{root, p}.at("name").value.(string))
		}
		want := map[any][]string{"path": {"queue"}, "query": slices.Clone(route.parameters)}
		if name == "messages" {
			want["query"][slices.Index(route.parameters, headerParameter)] = "header"
			want["header"] = []string{"traceparent", "tracestate"}
		}
		require.Equal(t, want, parameters, name)
		require.Equal(t, route.body != noBody, operation.at("requestBody").value != nil, name)
		if route.body == receiptsBody || route.body == failureBody {
			receipts := operation.at("requestBody", "content", jsonType, "schema", "properties", "receipts")
			require.Equal(t, maxReceipts, receipts.at("maxItems").value)
			answers[name] = settledAll{}
		}
		require.Equal(t, []string{"200", "default"}, operation.at("responses").keys(), name)
		for status, answer := range map[string]any{"200": answers[name], "default": failure{}} {
			requireSchema(t, reflect.TypeOf(answer), operation.at("responses", status, "content", jsonType, "schema"))
		}
	}
}

// requireSchema compares a schema with the JSON of a type: fields, their types, and which are always there.
func requireSchema(t *testing.T, of reflect.Type, schema spec) {
	want := map[reflect.Kind]string{
		reflect.Bool: "boolean", reflect.String: "string", reflect.Uint16: "integer", reflect.Uint32: "integer",
		reflect.Slice: "array", reflect.Struct: "object",
	}[of.Kind()]
	switch {
	case of.Kind() == reflect.Pointer:
		requireSchema(t, of.Elem(), schema)
		return
	case of == reflect.TypeFor[[]byte]():
		want = "string"
		require.Equal(t, "byte", schema.at("format").value)
	case of.Kind() == reflect.Slice:
		requireSchema(t, of.Elem(), schema.at("items"))
	case of.Kind() == reflect.Struct:
		requireProperties(t, of, schema)
	}
	require.Equal(t, want, schema.at("type").value, "%s; a number of 64 bits must be a string", of)
}

func requireProperties(t *testing.T, of reflect.Type, schema spec) {
	var names, required []string
	for _, f := range reflect.VisibleFields(of) {
		name, option, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name == "" {
			continue
		}
		if names = append(names, name); !strings.Contains(option, "omitempty") {
			required = append(required, name)
		}
		if strings.Contains(option, "string") {
			f.Type = reflect.TypeFor[string]()
		}
		requireSchema(t, f.Type, schema.at("properties", name))
	}
	require.ElementsMatch(t, names, schema.at("properties").keys(), of)
	require.ElementsMatch(t, required, schema.at("required").value, of)
}
