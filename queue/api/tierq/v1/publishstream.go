package tierqv1

// AnswersHeader with the value AnswersNumbered lets a host answer the requests of a PublishStream in any order.
const (
	AnswersHeader   = "Tierq-Answers"
	AnswersNumbered = "numbered"
)
