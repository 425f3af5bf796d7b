// Command golang makes the calls that standard input asks for with an AWS SDK for Go: `golang v1` or `golang v2`.
// ../doc.go describes the lines.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"reflect"
)

// sdk is a client, and how its methods and errors look.
type sdk struct {
	client any
	// suffix ends the names of the methods that take a context.
	suffix string
	// describe returns the code of an error, and the name of the error's type if the SDK has a type for the code.
	describe func(error) (code, kind string)
}

type request struct {
	Action string
	Input  json.RawMessage
}

func main() {
	endpoint := os.Getenv("AWS_ENDPOINT_URL")
	open := map[string]func(string) (sdk, error){"v1": openV1, "v2": openV2}[os.Args[len(os.Args)-1]]
	if endpoint == "" || open == nil {
		log.Fatal("usage: AWS_ENDPOINT_URL=URL golang v1|v2")
	}
	s, err := open(endpoint)
	if err == nil {
		err = s.serve(json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout))
	}
	if !errors.Is(err, io.EOF) {
		log.Fatal(err)
	}
}

func (s sdk) serve(in *json.Decoder, out *json.Encoder) error {
	for {
		var r request
		if err := in.Decode(&r); err != nil {
			return err
		}
		output, err := s.call(r)
		answer := map[string]any{"output": output}
		if err != nil {
			code, kind := s.describe(err)
			answer = map[string]any{"error": err.Error(), "code": code, "type": kind}
		}
		if err := out.Encode(answer); err != nil {
			return err
		}
	}
}

func (s sdk) call(r request) (any, error) {
	method := reflect.ValueOf(s.client).MethodByName(r.Action + s.suffix)
	input := reflect.New(method.Type().In(1).Elem())
	if err := json.Unmarshal(r.Input, input.Interface()); err != nil {
		return nil, err
	}
	results := method.Call([]reflect.Value{reflect.ValueOf(context.Background()), input})
	err, _ := results[1].Interface().(error)
	return results[0].Interface(), err
}
