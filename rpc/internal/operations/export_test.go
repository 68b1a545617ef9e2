package operations

const CountExamples = countExamples
