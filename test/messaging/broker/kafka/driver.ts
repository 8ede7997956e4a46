/** The driver as the guide passes it to `kafkaBroker`, and what the tests need to act as an operator. */
export { Connection, compressionsAlgorithms } from '@platformatic/kafka'
export * from '@platformatic/kafka/apis'
