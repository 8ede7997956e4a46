/** A growable array of 32-bit integers. It keeps histories with millions of transactions compact. */
export class IntVector {
  #data: Int32Array
  length = 0

  constructor(capacity = 1024) {
    this.#data = new Int32Array(capacity)
  }

  push(value: number): void {
    if (this.length === this.#data.length) {
      const grown = new Int32Array(this.#data.length * 2)
      grown.set(this.#data)
      this.#data = grown
    }
    this.#data[this.length++] = value
  }

  at(index: number): number {
    return this.#data[index] as number
  }

  set(index: number, value: number): void {
    this.#data[index] = value
  }

  /** Returns a view of the elements, which is valid until the next `push`. */
  view(): Int32Array {
    return this.#data.subarray(0, this.length)
  }
}

/** A growable array of numbers that do not fit into 32 bits. */
export class NumberVector {
  #data: Float64Array
  length = 0

  constructor(capacity = 1024) {
    this.#data = new Float64Array(capacity)
  }

  push(value: number): void {
    if (this.length === this.#data.length) {
      const grown = new Float64Array(this.#data.length * 2)
      grown.set(this.#data)
      this.#data = grown
    }
    this.#data[this.length++] = value
  }

  at(index: number): number {
    return this.#data[index] as number
  }

  view(): Float64Array {
    return this.#data.subarray(0, this.length)
  }
}
