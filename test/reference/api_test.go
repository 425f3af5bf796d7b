package reference

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"text/template"

	"github.com/bufbuild/protocompile"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue/code"
)

func TestAPIPage(t *testing.T) {
	dir := filepath.Join(root, "queue", "api")
	paths, err := filepath.Glob(filepath.Join(dir, "tierq", "v1", "*.proto"))
	require.NoError(t, err)
	names := []string{"tierq/v1/tierq.proto"} // The calls of users come first.
	for _, path := range paths {
		if name := "tierq/v1/" + filepath.Base(path); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	compiler := protocompile.Compiler{
		Resolver:       &protocompile.SourceResolver{ImportPaths: []string{dir}},
		SourceInfoMode: protocompile.SourceInfoStandard,
	}
	files, err := compiler.Compile(t.Context(), names...)
	require.NoError(t, err)

	var page struct {
		Services []protoreflect.ServiceDescriptor
		Messages []protoreflect.MessageDescriptor
		Enums    []protoreflect.EnumDescriptor
	}
	for _, f := range files {
		page.Services = append(page.Services, all(f.Services())...)
		page.Messages = append(page.Messages, all(f.Messages())...)
		page.Enums = append(page.Enums, all(f.Enums())...)
	}
	for _, s := range page.Services {
		for _, m := range all(s.Methods()) {
			assert.NotEmpty(t, comment(m), "%s needs a comment", m.FullName())
		}
	}
	checkPage(t, "api", template.FuncMap{
		"methods": all[protoreflect.MethodDescriptor],
		"fields":  all[protoreflect.FieldDescriptor],
		"values":  all[protoreflect.EnumValueDescriptor],
		"comment": comment, "cell": cell, "link": link, "type": fieldType, "role": role,
	}, page)
}

type descriptors[T any] interface {
	Len() int
	Get(int) T
}

func all[T any](list descriptors[T]) (out []T) {
	for i := range list.Len() {
		out = append(out, list.Get(i))
	}
	return out
}

func comment(d protoreflect.Descriptor) string {
	text := d.ParentFile().SourceLocations().ByDescriptor(d).LeadingComments
	return strings.TrimSpace(strings.ReplaceAll(text, "\n ", "\n"))
}

// link leads to the section of a service or type. A message without fields has no section.
func link(d protoreflect.Descriptor) string {
	if m, ok := d.(protoreflect.MessageDescriptor); ok && m.Fields().Len() == 0 {
		return "`{}`"
	}
	return fmt.Sprintf("[%s](#%s)", d.Name(), strings.ToLower(string(d.Name())))
}

func fieldType(f protoreflect.FieldDescriptor) string {
	name := f.Kind().String()
	if f.Message() != nil {
		name = link(f.Message())
	} else if f.Enum() != nil {
		name = link(f.Enum())
	}
	switch {
	case f.IsMap():
		return "map of " + fieldType(f.MapKey()) + " to " + fieldType(f.MapValue())
	case f.IsList():
		return "list of " + name
	case f.HasOptionalKeyword():
		return "optional " + name
	case f.ContainingOneof() != nil:
		return "one of: " + name
	}
	return name
}

// role names the least role that api.Authorize lets make a call.
func role(m protoreflect.MethodDescriptor) string {
	passes := func(roles api.Role) (passed bool) {
		r := httptest.NewRequest(http.MethodPost, fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name()), nil)
		r.Header.Set("Authorization", "Bearer any")
		bearer := func(string) (api.Caller, bool) { return api.Caller{Roles: roles}, true }
		handler := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { passed = true })
		api.Authorize(bearer, func(code.Code) {}, handler).ServeHTTP(httptest.NewRecorder(), r)
		return passed
	}
	switch produce, consume := passes(api.RoleProduce), passes(api.RoleConsume); {
	case produce && consume && passes(api.RoleBackup):
		return "produce, consume or backup"
	case passes(api.RoleBackup):
		return "backup"
	case produce && consume:
		return "produce or consume"
	case produce:
		return "produce"
	case consume:
		return "consume"
	case passes(api.RoleAdmin):
		return "admin"
	}
	return "operator"
}
