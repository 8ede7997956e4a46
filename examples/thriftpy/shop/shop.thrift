struct Order { 1: string id, 2: string customer, 3: string item, 4: i64 cents, 5: string city }
struct Reservation { 1: string order_id, 2: string item }
struct Price { 1: i64 cents, 2: i64 version }

exception SoldOut { 1: string item }
exception NoMoney { 1: i64 cents }
exception NoRoute { 1: string city }
exception PriceChanged { 1: string message }

service Stock {
  Reservation reserve(1: Order order) throws (1: SoldOut sold_out)
  void release(1: Reservation reservation)
  Price getPrice(1: string item)
  void setPrice(1: string item, 2: Price price) throws (1: PriceChanged changed)
}

service Accounts {
  void hold(1: Order order) throws (1: NoMoney no_money)
  void settle(1: Order order)
  void refund(1: Order order)
}

service Shipping {
  void ship(1: Order order) throws (1: NoRoute no_route)
}

/** Only the version without Holdfast needs this service. */
service Orders {
  /** Returns "completed", "failed" or "running". */
  string place(1: Order order)
}
