package main

import (
	"context"
	"errors"
	"reflect"

	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/smithy-go"
)

func openV2(endpoint string) (sdk, error) {
	c, err := config.LoadDefaultConfig(context.Background(), config.WithBaseEndpoint(endpoint))
	if err != nil {
		return sdk{}, err
	}
	return sdk{client: sqs.NewFromConfig(c), describe: describeV2}, nil
}

func describeV2(err error) (code, kind string) {
	e, ok := errors.AsType[smithy.APIError](err)
	if !ok {
		return "", ""
	}
	if _, generic := e.(*smithy.GenericAPIError); generic {
		return e.ErrorCode(), ""
	}
	return e.ErrorCode(), reflect.TypeOf(e).Elem().Name()
}
