import { checkArguments, isName, isObject } from '../../core/validation/arguments.ts'
import type { HandlerContext, ReceivedMessage, ReceivedPayloadOf } from '../../messaging/inbox/index.ts'
import type { ManagedConsumerOptions } from '../../messaging/managed-outbox.ts'
import type { TopicName, Topics } from '../../messaging/topics.ts'

export type MessageOf<T extends Topics, Name extends TopicName<T>> = ReceivedMessage<
  ReceivedPayloadOf<T, Name>
>

export type ConsumerTuning = Omit<
  ManagedConsumerOptions<Topics, string>,
  'topic' | 'topics' | 'handler' | 'batchHandler' | 'batch'
>

export type ConsumeOptions<Name extends string = string> = ConsumerTuning & { readonly topic: Name }

interface Batched {
  /** With this option, the method receives an array of messages. */
  readonly batch: { readonly maxSize?: number }
}

/** The type of `tx` is not checked, because it depends on the options of the module. */
type Decorates<Input> = <
  Method extends (tx: never, input: Input, context: HandlerContext) => Promise<unknown>,
>(
  prototype: object,
  method: string | symbol,
  descriptor: TypedPropertyDescriptor<Method>,
) => void

/** Lets the compiler check topics and payloads: `const On: ConsumeDecorator<typeof topics> = Consume`. */
export interface ConsumeDecorator<T extends Topics> {
  <Name extends TopicName<T>>(
    name: string,
    options: ConsumeOptions<Name> & Batched,
  ): Decorates<readonly MessageOf<T, Name>[]>
  <Name extends TopicName<T>>(name: string, options: ConsumeOptions<Name>): Decorates<MessageOf<T, Name>>
}

interface Declaration {
  readonly name: string
  readonly method: string | symbol
  readonly options: ConsumeOptions & Partial<Batched>
}

/**
 * The `@Consume` declarations of each class. The key is the class prototype instead of the method, because
 * another decorator may replace the method.
 */
const declarations = new WeakMap<object, readonly Declaration[]>()

/**
 * Registers a method of a provider or controller as a message handler, like `outbox.consumer(name, options)`.
 * The database stores `name`, so keep it unchanged if you rename the class.
 * @throws CONFIG_INVALID. The options are checked when the application starts.
 */
export function Consume(name: string, options: Declaration['options']): Decorates<never> {
  checkArguments('@Consume', isName('name', name), isObject('options', options))
  return (prototype, method, descriptor) => {
    checkArguments(
      '@Consume',
      (typeof prototype === 'object' && typeof descriptor?.value === 'function') ||
        'use this decorator on an instance method, and enable the compiler option experimentalDecorators',
    )
    declarations.set(prototype, [...(declarations.get(prototype) ?? []), { name, method, options }])
  }
}

/** Returns an object's own and inherited `@Consume` declarations. A subclass overrides its base class. */
export function declarationsOf(object: unknown): readonly Declaration[] {
  if (typeof object !== 'object' || object === null) return []
  const own = declarations.get(object) ?? []
  const inherited = declarationsOf(Object.getPrototypeOf(object))
  return [...own, ...inherited.filter(({ method }) => !own.some((each) => each.method === method))]
}
