// Package sqsuser calls the SQS API of a fleet as an SDK does, without linking an SDK.
package sqsuser
