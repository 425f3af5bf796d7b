// Package clients runs the AWS SDKs, and programs built on them, against fleets of three host processes. The tests
// have the build tag clients; `make clients` installs the SDKs and runs the tests.
//
// All SDKs take the same cases. Each SDK has a bridge for that: a small program in golang, js or python, which reads
// one call per line and prints one answer per line. Binary values are base64.
//
//	{"action": "GetQueueUrl", "input": {"QueueName": "orders"}}
//	{"output": {"QueueUrl": "http://127.0.0.1:7188/000000000001/orders"}}
//	{"error": "the SDK's text", "code": "the code of Query", "type": "the SDK's type of the error, if it has one"}
//
// A program inherits only PATH from the environment, so no credentials, AWS settings or proxies of the user. Its
// endpoint for every AWS service is a loopback address.
package clients
