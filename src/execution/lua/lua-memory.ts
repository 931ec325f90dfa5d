/**
 * Reads and makes Lua's values where they lie, in the memory of the WebAssembly instance. A value, a string and a table are each
 * given by address. Text has one character per byte.
 *
 * Only collect() runs the collector. So new objects need no anchor and no barrier until the host's function returns. A table
 * from before needs touch() when it is written.
 *
 * Hot: used for each argument and each reply of a script.
 */
import { copyCounted, countBytes, countWork } from "../../base/progress.ts";
import {
  Cell,
  HEAP_END,
  LuaType,
  MARK_BLACK,
  MARK_FIXED,
  MARK_READ_ONLY,
  NODE_BYTES,
  NODE_KEY,
  NODE_NEXT,
  OBJECT_MARKS,
  SHARED_GRAY_AGAIN,
  SHARED_THRESHOLD,
  SHARED_USED_BYTES,
  STATUS_NO_MEMORY,
  STRING_BYTES,
  STRING_HASH,
  STRING_LENGTH,
  TABLE_ARRAY,
  TABLE_ARRAY_SIZE,
  TABLE_NEXT_GRAY,
  TABLE_NODE_BITS,
  TABLE_NODES,
  THREAD_SHARED,
  VALUE_BYTES,
  VALUE_TYPE,
} from "./lua-layout.ts";
import type { LuaExports } from "./lua-module.ts";

const SCRATCH_BYTES = 16_384;
/** A loop copies so many bytes faster than a call does. */
const LOOP_BYTES_MAX = 16;
/** A step of the collector pays for 1 KiB, and one reply may have made much more. */
const STEPS_MAX = 1024;

export class LuaMemory {
  readonly c: LuaExports;
  readonly bytes: Buffer;
  readonly #words: Int32Array;
  readonly #numbers: Float64Array;
  /** The thread that runs: the main one, or a coroutine. */
  thread: number;
  /** The state that all threads share. */
  readonly shared: number;
  /** Memory in which strings are put together; reserve() may move it. */
  scratch = 0;
  scratchLength = 0;
  #scratchCapacity = 0;

  constructor(c: LuaExports) {
    this.c = c;
    this.bytes = Buffer.from(c.memory.buffer);
    this.#words = new Int32Array(c.memory.buffer);
    this.#numbers = new Float64Array(c.memory.buffer);
    this.thread = c.luaL_newstate();
    this.shared = this.word(this.thread + THREAD_SHARED);
    this.reserve(SCRATCH_BYTES);
  }

  /** Bytes of Lua's objects, garbage included. */
  get usedBytes(): number {
    return this.word(this.shared + SHARED_USED_BYTES);
  }

  /** The most memory that the instance has ever used. */
  get peakBytes(): number {
    return this.word(HEAP_END);
  }

  /** For the address of a value: its string, table or function, or its truth. */
  word(address: number): number {
    return this.#words[address >> 2]!;
  }

  setWord(address: number, word: number): void {
    this.#words[address >> 2] = word;
  }

  typeOf(value: number): number {
    return this.word(value + VALUE_TYPE);
  }

  numberOf(value: number): number {
    return this.#numbers[value >> 3]!;
  }

  /** The first byte of a value that is a string. A zero follows the last one. */
  startOf(value: number): number {
    return this.word(value) + STRING_BYTES;
  }

  lengthOf(value: number): number {
    return this.word(this.word(value) + STRING_LENGTH);
  }

  textOf(value: number): string {
    const start = this.startOf(value);
    return this.bytes.toString("latin1", start, start + this.lengthOf(value));
  }

  /** The text from `start` to the next zero, as C reads it. */
  textAt(start: number): string {
    return this.bytes.toString("latin1", start, this.bytes.indexOf(0, start));
  }

  set(value: number, type: number, word: number): void {
    this.setWord(value, word);
    this.setWord(value + VALUE_TYPE, type);
  }

  setDouble(address: number, number: number): void {
    this.#numbers[address >> 3] = number;
  }

  setNumber(value: number, number: number): void {
    this.setDouble(value, number);
    this.setWord(value + VALUE_TYPE, LuaType.NUMBER);
  }

  setBoolean(value: number, isTrue: boolean): void {
    this.set(value, LuaType.BOOLEAN, isTrue ? 1 : 0);
  }

  copy(target: number, source: number): void {
    this.set(target, this.typeOf(source), this.word(source));
    this.setWord(target + 4, this.word(source + 4));
  }

  /** Makes a string of bytes that lie in Lua's memory. */
  setString(value: number, start: number, length: number): void {
    countBytes(length);
    this.set(value, LuaType.STRING, this.c.luaS_newlstr(this.thread, start, length));
  }

  /** Makes a string of source[start, end). Uses the scratch memory. */
  setBytes(value: number, source: Uint8Array, start: number, end: number): void {
    this.scratchLength = 0;
    this.append(source, start, end);
    this.setScratch(value);
  }

  /** Uses the scratch memory. */
  setText(value: number, text: string): void {
    this.scratchLength = 0;
    this.appendText(text);
    this.setScratch(value);
  }

  setScratch(value: number): void {
    this.setString(value, this.scratch, this.scratchLength);
  }

  /** Returns a string that is never collected. */
  constant(text: string): number {
    this.setText(Cell.KEY, text);
    const string = this.word(Cell.KEY);
    this.bytes[string + OBJECT_MARKS]! |= MARK_FIXED;
    return string;
  }

  /** Makes a table, and returns it. */
  setTable(value: number, arraySize = 0, nodes = 0): number {
    const table = this.c.luaH_new(this.thread, arraySize, nodes);
    this.set(value, LuaType.TABLE, table);
    return table;
  }

  /** Makes a table as appending `count` elements would leave it. Returns its first element; the others follow. */
  setArray(value: number, count: number): number {
    const size = count < 2 ? count : 1 << (32 - Math.clz32(count - 1));
    return this.word(this.setTable(value, size) + TABLE_ARRAY);
  }

  /** Returns the value of table[string], without metamethods. */
  field(table: number, string: number): number {
    const mask = (1 << this.bytes[table + TABLE_NODE_BITS]!) - 1;
    let node =
      this.word(table + TABLE_NODES) + (this.word(string + STRING_HASH) & mask) * NODE_BYTES;
    for (; node !== 0; node = this.word(node + NODE_NEXT)) {
      if (this.word(node + NODE_KEY) === string && this.typeOf(node + NODE_KEY) === LuaType.STRING)
        return node;
    }
    return Cell.NIL;
  }

  /** Returns the value of table[index], without metamethods. REQUIRES: index >= 1. */
  element(table: number, index: number): number {
    if (index <= this.word(table + TABLE_ARRAY_SIZE))
      return this.word(table + TABLE_ARRAY) + (index - 1) * VALUE_BYTES;
    if (!this.mayHaveFields(table)) return Cell.NIL;
    this.setNumber(Cell.KEY, index);
    return this.c.luaH_get(table, Cell.KEY);
  }

  /** False if all entries of the table lie in its array. */
  mayHaveFields(table: number): boolean {
    return (
      this.bytes[table + TABLE_NODE_BITS] !== 0 ||
      this.typeOf(this.word(table + TABLE_NODES)) !== LuaType.NIL
    );
  }

  /** Returns the value of table[key] for writing. It is valid until the table gets another key. REQUIRES: key is not nil or NaN. */
  place(table: number, key: number): number {
    return this.c.luaH_set(this.thread, table, key);
  }

  placeField(table: number, string: number): number {
    this.set(Cell.KEY, LuaType.STRING, string);
    return this.place(table, Cell.KEY);
  }

  /** Returns the first position behind `position` that has an entry, in the order of `pairs`; −1 is before and behind all. */
  next(table: number, position: number): number {
    countWork(1);
    const end = this.word(table + TABLE_ARRAY_SIZE) + (1 << this.bytes[table + TABLE_NODE_BITS]!);
    for (let at = position + 1; at < end; at++)
      if (this.typeOf(this.valueAt(table, at)) !== LuaType.NIL) return at;
    return -1;
  }

  valueAt(table: number, position: number): number {
    const size = this.word(table + TABLE_ARRAY_SIZE);
    if (position < size) return this.word(table + TABLE_ARRAY) + position * VALUE_BYTES;
    return this.word(table + TABLE_NODES) + (position - size) * NODE_BYTES;
  }

  /** The key is valid until the next one is asked for. */
  keyAt(table: number, position: number): number {
    if (position >= this.word(table + TABLE_ARRAY_SIZE))
      return this.valueAt(table, position) + NODE_KEY;
    this.setNumber(Cell.KEY, position + 1);
    return Cell.KEY;
  }

  entryCount(table: number): number {
    let count = 0;
    for (let at = this.next(table, -1); at >= 0; at = this.next(table, at)) count++;
    return count;
  }

  /** Returns the highest key if all keys are integers from 1 on, and −1 otherwise. */
  highestIndex(table: number): number {
    let highest = 0;
    for (let at = this.next(table, -1); at >= 0; at = this.next(table, at)) {
      const key = this.keyAt(table, at);
      const index = this.typeOf(key) === LuaType.NUMBER ? this.numberOf(key) : 0;
      if (index < 1 || Math.floor(index) !== index) return -1;
      if (index > highest) highest = index;
    }
    return highest;
  }

  isReadOnly(table: number): boolean {
    return (this.bytes[table + OBJECT_MARKS]! & MARK_READ_ONLY) !== 0;
  }

  setReadOnly(table: number, isReadOnly: boolean): void {
    const marks = this.bytes[table + OBJECT_MARKS]! & ~MARK_READ_ONLY;
    this.bytes[table + OBJECT_MARKS] = isReadOnly ? marks | MARK_READ_ONLY : marks;
  }

  /** Has the collector look again at a table that it may have passed. */
  touch(table: number): void {
    if ((this.bytes[table + OBJECT_MARKS]! & MARK_BLACK) === 0) return;
    this.bytes[table + OBJECT_MARKS]! &= ~MARK_BLACK;
    this.setWord(table + TABLE_NEXT_GRAY, this.word(this.shared + SHARED_GRAY_AGAIN));
    this.setWord(this.shared + SHARED_GRAY_AGAIN, table);
  }

  /** Brings the next tick nearer by the time of so many instructions. */
  burn(fuel: number): void {
    this.setWord(Cell.FUEL, this.word(Cell.FUEL) - fuel);
  }

  /** Runs the steps of the collector that are due. This may move the stack. */
  collect(): void {
    for (
      let steps = 0;
      steps < STEPS_MAX && this.usedBytes >= this.word(this.shared + SHARED_THRESHOLD) >>> 0;
      steps++
    )
      this.c.luaC_step(this.thread);
  }

  /** Makes room for `count` more bytes in the scratch memory, and returns where they go. */
  reserve(count: number): number {
    if (this.scratchLength + count > this.#scratchCapacity)
      this.#growScratch(this.scratchLength + count);
    return this.scratch + this.scratchLength;
  }

  #growScratch(needed: number): void {
    const capacity = Math.max(needed, this.#scratchCapacity * 2);
    const moved = capacity < this.bytes.length ? this.c.realloc(this.scratch, capacity) : 0;
    if (moved === 0) this.c.luaD_throw(this.thread, STATUS_NO_MEMORY);
    this.scratch = moved;
    this.#scratchCapacity = capacity;
  }

  /** As reserve(), and counts the bytes as written. */
  extend(count: number): number {
    const at = this.reserve(count);
    this.scratchLength += count;
    return at;
  }

  append(source: Uint8Array, start: number, end: number): void {
    const { bytes } = this;
    const at = this.extend(end - start);
    if (end - start > LOOP_BYTES_MAX) copyCounted(source, start, end, bytes, at);
    else for (let i = start; i < end; i++) bytes[at + i - start] = source[i]!;
  }

  appendString(value: number): void {
    const start = this.startOf(value);
    this.append(this.bytes, start, start + this.lengthOf(value));
  }

  appendByte(byte: number): void {
    this.bytes[this.extend(1)] = byte;
  }

  appendText(text: string): void {
    this.bytes.write(text, this.extend(text.length), text.length, "latin1");
  }
}
