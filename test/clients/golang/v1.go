package main

import (
	"errors"

	"github.com/aws/aws-sdk-go/aws"
	"github.com/aws/aws-sdk-go/aws/awserr"
	"github.com/aws/aws-sdk-go/aws/session"
	"github.com/aws/aws-sdk-go/service/sqs"
)

// openV1 returns a client that speaks Query. Later versions of the module speak JSON, so go.mod must keep this one.
func openV1(endpoint string) (sdk, error) {
	s, err := session.NewSession(&aws.Config{Endpoint: &endpoint})
	if err != nil {
		return sdk{}, err
	}
	return sdk{client: sqs.New(s), suffix: "WithContext", describe: describeV1}, nil
}

// typesV1 stands in for types of errors: programs compare the code with these constants.
var typesV1 = map[string]string{
	sqs.ErrCodeBatchEntryIdsNotDistinct:     "BatchEntryIdsNotDistinct",
	sqs.ErrCodeBatchRequestTooLong:          "BatchRequestTooLong",
	sqs.ErrCodeEmptyBatchRequest:            "EmptyBatchRequest",
	sqs.ErrCodeInvalidAttributeName:         "InvalidAttributeName",
	sqs.ErrCodeInvalidBatchEntryId:          "InvalidBatchEntryId",
	sqs.ErrCodeInvalidMessageContents:       "InvalidMessageContents",
	sqs.ErrCodePurgeQueueInProgress:         "PurgeQueueInProgress",
	sqs.ErrCodeQueueDoesNotExist:            "QueueDoesNotExist",
	sqs.ErrCodeQueueNameExists:              "QueueNameExists",
	sqs.ErrCodeReceiptHandleIsInvalid:       "ReceiptHandleIsInvalid",
	sqs.ErrCodeResourceNotFoundException:    "ResourceNotFoundException",
	sqs.ErrCodeTooManyEntriesInBatchRequest: "TooManyEntriesInBatchRequest",
}

func describeV1(err error) (code, kind string) {
	if e, ok := errors.AsType[awserr.RequestFailure](err); ok {
		return e.Code(), typesV1[e.Code()]
	}
	return "", ""
}
