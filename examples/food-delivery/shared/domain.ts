/** The definitions that all versions of the system share: services, orders and events. */

export const SERVICES = ['order', 'payment', 'restaurant', 'delivery'] as const
export type ServiceName = (typeof SERVICES)[number]

/** A courier's pay for one trip. */
export const TRIP_FEE_CENTS = 250

/** The body of `POST /orders`. It includes the price and the menu version that the customer saw. */
export interface PlaceOrder {
  readonly customer: string
  readonly dish: string
  readonly quantity: number
  readonly priceCents: number
  readonly menuVersion: number
}

/** One item in the response to `GET /menu`. */
export interface MenuItem {
  readonly dish: string
  readonly priceCents: number
  readonly version: number
}

/** Topic `orders`, from the order service to payment and restaurant. */
export type OrderEvent =
  | ({ readonly kind: 'placed'; readonly orderId: string; readonly totalCents: number } & PlaceOrder)
  | {
      readonly kind: 'cancelled'
      readonly orderId: string
      readonly refund: boolean
      readonly returnStock: boolean
    }

/** Topic `dispatch`, from the order service to delivery. */
export interface DispatchEvent {
  readonly kind: 'confirmed'
  readonly orderId: string
}

/** Topic `answers`, from the other three services to the order service. */
export interface AnswerEvent {
  readonly kind:
    | 'charged'
    | 'declined'
    | 'accepted'
    | 'sold-out'
    | 'price-changed'
    | 'refunded'
    | 'returned'
    | 'delivered'
  readonly orderId: string
}

export type Topic = 'orders' | 'dispatch' | 'answers'
export type Event = OrderEvent | DispatchEvent | AnswerEvent

/** Returns the kitchen's processing time for an order: 2 to 12 ms, and the same in every run. */
export function kitchenMs(orderId: string): number {
  let sum = 0
  for (const character of orderId.split('.')[0] ?? '') sum = (sum * 31 + character.charCodeAt(0)) % 1009
  return 2 + (sum % 11)
}
