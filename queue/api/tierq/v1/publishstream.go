package tierqv1

// The HTTP headers of StreamService.PublishStream.
const (
	// AnswersHeader with the value AnswersNumbered lets a host answer requests in any order.
	AnswersHeader   = "Tierq-Answers"
	AnswersNumbered = "numbered"

	// PublishUpgrade is the protocol that a GET of PublishStream's path names in its Upgrade header. After the status
	// 101 the connection carries the two bodies of a Connect stream in protobuf, with numbered answers.
	PublishUpgrade = "tierq-publish/1"
)
