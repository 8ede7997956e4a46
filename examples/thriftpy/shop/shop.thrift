struct Price { 1: i64 cents, 2: i64 version }

exception PriceChanged { 1: string message }

/** The stock service offers it to the editors of the shop. */
service Catalog {
  Price getPrice(1: string item)
  void setPrice(1: string item, 2: Price price) throws (1: PriceChanged changed)
}

// Only the version without Holdfast needs the rest. A result of false is a refusal.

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
