// Package sqs kills and restores real hosts under users of the SQS API. The real SDKs run in test/clients.
package sqs
