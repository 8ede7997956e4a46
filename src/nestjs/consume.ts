import { checkArguments, isName, isObject } from '../core/arguments.ts'
import type { TopicName, Topics } from '../core/topics.ts'
import type { HandlerContext, ReceivedMessage, ReceivedPayloadOf } from '../inbox/index.ts'
import type { ManagedConsumerOptions } from '../managed/managed-outbox.ts'

export type MessageOf<T extends Topics, Name extends TopicName<T>> = ReceivedMessage<
  ReceivedPayloadOf<T, Name>
>

export type ConsumerTuning = Omit<
  ManagedConsumerOptions<Topics, string>,
  'topic' | 'topics' | 'handler' | 'batchHandler' | 'batch'
>

export type ConsumeOptions<Name extends string = string> = ConsumerTuning &
  ({ readonly topic: Name } | { readonly topics: readonly Name[] })

interface Batched {
  /** With this option, the method receives an array of messages. */
  readonly batch: { readonly sizeMax?: number }
}

/** The type of `tx` is not checked, because it depends on the options of the module. */
type Decorates<Input> = <
  Method extends (tx: never, input: Input, context: HandlerContext) => Promise<unknown>,
>(
  prototype: object,
  method: string | symbol,
  descriptor: TypedPropertyDescriptor<Method>,
) => void

/** `const OnMessage: ConsumeDecorator<typeof topics> = Consume` lets the compiler check topics and payloads. */
export interface ConsumeDecorator<T extends Topics> {
  <Name extends TopicName<T>>(
    name: string,
    options: ConsumeOptions<Name> & Batched,
  ): Decorates<readonly MessageOf<T, Name>[]>
  <Name extends TopicName<T>>(name: string, options: ConsumeOptions<Name>): Decorates<MessageOf<T, Name>>
}

export interface Declaration {
  readonly name: string
  readonly method: string | symbol
  readonly options: ConsumeOptions & Partial<Batched>
}

/** By prototype and not by function, because another decorator may replace the function. */
const declarations = new WeakMap<object, readonly Declaration[]>()

/**
 * Makes a method of a provider or controller the handler of `outbox.consumer(name, options)`.
 * The name is stored, so it is not derived from the class, which a refactoring may rename.
 * @throws CONFIG_INVALID. The options are checked when the application starts.
 */
export function Consume(name: string, options: Declaration['options']): Decorates<never> {
  checkArguments('@Consume', isName('name', name), isObject('options', options))
  return (prototype, method, descriptor) => {
    checkArguments(
      '@Consume',
      (typeof prototype === 'object' && typeof descriptor?.value === 'function') ||
        'it must decorate an instance method, with the compiler option experimentalDecorators',
    )
    declarations.set(prototype, [...(declarations.get(prototype) ?? []), { name, method, options }])
  }
}

/** Includes inherited declarations, unless a subclass decorates the same method. */
export function declarationsOf(object: unknown): readonly Declaration[] {
  if (typeof object !== 'object' || object === null) return []
  const own = declarations.get(object) ?? []
  const inherited = declarationsOf(Object.getPrototypeOf(object))
  return [...own, ...inherited.filter(({ method }) => !own.some((each) => each.method === method))]
}
