struct Price { 1: i64 cents, 2: i64 version }

exception PriceChanged { 1: string message }

/** The price API that the stock service offers to the shop's editors. */
service Catalog {
  Price getPrice(1: string item)
  void setPrice(1: string item, 2: Price price) throws (1: PriceChanged changed)
}

// Only the version without Holdfast uses the definitions below. A method returns false to refuse an order.

struct Order { 1: string id, 2: string customer, 3: string item, 4: i64 cents, 5: string city }

service Stock extends Catalog {
  bool reserve(1: Order order)
  void release(1: Order order)
}

service Accounts {
  bool hold(1: Order order)
  void settle(1: Order order)
  void refund(1: Order order)
}

service Shipping {
  bool ship(1: Order order)
}

service Orders {
  /** Returns "completed", "failed" or "running". */
  string place(1: Order order)
}
