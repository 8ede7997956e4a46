// A reporter for `node --test` that prints only failures, so that the report of the hunt is easy to find.
export default async function* failures(events) {
  for await (const { type, data } of events) {
    if (type === 'test:fail') yield `the test "${data.name}" has failed: ${data.details.error.message}\n`
    if (type === 'test:stderr') yield data.message
  }
}
