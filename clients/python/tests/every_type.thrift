enum Color { RED = 1, GREEN = 2, BLUE = 7 }
typedef i64 Cents
struct Point { 1: i32 x, 2: i32 y }
union Choice { 1: string word, 2: Point point, 3: Color color, 4: i64 number }

struct Everything {
  1: bool flag
  2: byte tiny
  3: i16 small
  4: i32 medium
  5: Cents large
  6: double fraction
  7: string text
  8: binary data
  9: Color color
  10: Point point
  11: Choice choice
  12: list<Point> points
  13: set<string> tags
  14: set<Point> places
  15: map<string, list<i64>> by_text
  16: map<i64, binary> by_number
  17: map<Color, set<Color>> by_color
  18: map<Point, Choice> by_point
  19: map<bool, double> by_flag
  20: map<binary, map<double, string>> by_data
  21: optional string with_default = "none"
  22: list<Everything> children
}

struct Order { 1: string id, 2: i64 units, 3: set<string> tags }
/** `Order` in a later release of the IDL. */
struct NewerOrder { 1: string id, 2: i64 units, 3: set<string> tags, 4: required Color color = Color.RED }
struct Reservation { 1: i64 number, 2: binary code }

exception OutOfStock { 1: string customer, 2: i64 missing }
exception Busy { 1: string customer }

struct Receipt { 1: required string id, 2: Point point }
/** `Choice` and `Point` in a later release of the IDL. */
union NewerChoice { 1: string word, 5: bool flag }
struct NewerPoint { 1: i32 x, 2: i32 y, 3: i32 z }
