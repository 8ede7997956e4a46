/** JSON Schemas (draft 2020-12) of the response bodies, for participants in other languages. */
export const stepResultSchema = {
  $schema: 'https://json-schema.org/draft/2020-12/schema',
  title: 'The body of a response with status 200',
  type: 'object',
  required: ['result'],
  properties: { result: { description: 'any JSON value; null if the step returns nothing' } },
  additionalProperties: false,
} as const

export const stepErrorSchema = {
  $schema: 'https://json-schema.org/draft/2020-12/schema',
  title: 'The body of an error response',
  type: 'object',
  required: ['error'],
  properties: {
    error: {
      type: 'object',
      required: ['code', 'message'],
      properties: {
        code: {
          enum: [
            'STEP_INVALID',
            'STEP_REFUSED',
            'STEP_COMPENSATED',
            'STEP_CONFIRMED',
            'STEP_NOT_TRIED',
            'STALE_EPOCH',
            'STEP_BUSY',
            'STEP_FAILED',
          ],
        },
        message: { type: 'string' },
        reason: { type: 'string', minLength: 1, description: 'with STEP_REFUSED: a machine-readable word' },
        details: {
          type: 'object',
          description: 'with STEP_REFUSED: additional machine-readable information',
        },
        currentEpoch: {
          type: 'string',
          pattern: '^[0-9]{1,19}$',
          description: 'with STALE_EPOCH: the newest epoch seen for this saga',
        },
        issues: {
          type: 'array',
          items: {
            type: 'object',
            required: ['path', 'message'],
            properties: { path: { type: 'string' }, message: { type: 'string' } },
          },
          description: 'with STEP_INVALID: the fields that do not match the schema',
        },
      },
      additionalProperties: false,
    },
  },
  additionalProperties: false,
} as const
