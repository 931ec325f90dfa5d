;; Loops over words of 64 bits, for word-loops.ts. `npm run assemble` makes word-loops-binary.json of this file.
;;
;; The input starts at address 0, and a second operand at 0x8040. A loop may touch up to 32 bytes after its end.
;; These loops work on any processor. Where there is SIMD, vector-loops.wat replaces some of them.
(module
  (memory (export "memory") 2 2)

  (func (export "countBits") (param $end i32) (result i32) (local $at i32) (local $sum i64)
    (i64.store (local.get $end) (i64.const 0))
    (i64.store offset=8 (local.get $end) (i64.const 0))
    (i64.store offset=16 (local.get $end) (i64.const 0))
    (i64.store offset=24 (local.get $end) (i64.const 0))
    (loop $next
      (local.set $sum (i64.add (local.get $sum) (i64.add
        (i64.add (i64.popcnt (i64.load (local.get $at))) (i64.popcnt (i64.load offset=8 (local.get $at))))
        (i64.add (i64.popcnt (i64.load offset=16 (local.get $at))) (i64.popcnt (i64.load offset=24 (local.get $at)))))))
      (br_if $next (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 32))) (local.get $end))))
    (i32.wrap_i64 (local.get $sum)))

  ;; Returns the number of leading bytes that equal $byte. Another byte at $end stops the loop.
  (func (export "countLeading") (param $end i32) (param $byte i32) (result i32) (local $at i32) (local $same i64) (local $other i64)
    (i32.store8 (local.get $end) (i32.xor (local.get $byte) (i32.const 1)))
    (local.set $same (i64.mul (i64.extend_i32_u (local.get $byte)) (i64.const 0x0101010101010101)))
    (loop $next
      (if (i64.eqz (local.tee $other (i64.xor (i64.load (local.get $at)) (local.get $same))))
        (then
          (local.set $at (i32.add (local.get $at) (i32.const 8)))
          (br $next))))
    (i32.add (local.get $at) (i32.shr_u (i32.wrap_i64 (i64.ctz (local.get $other))) (i32.const 3))))

  ;; Returns all ones if $terms has $term, and else zeros.
  (func $maskOf (param $terms i32) (param $term i32) (result i64)
    (select (i64.const -1) (i64.const 0) (i32.and (local.get $terms) (local.get $term))))

  ;; Replaces the operand with the XOR of some terms. 1: all ones, 2: the input, 4: the operand, 8: the AND of both.
  (func (export "combine") (param $end i32) (param $terms i32)
    (local $at i32) (local $word i64) (local $ones i64) (local $input i64) (local $operand i64) (local $both i64)
    (local.set $ones (call $maskOf (local.get $terms) (i32.const 1)))
    (local.set $input (call $maskOf (local.get $terms) (i32.const 2)))
    (local.set $operand (call $maskOf (local.get $terms) (i32.const 4)))
    (local.set $both (call $maskOf (local.get $terms) (i32.const 8)))
    (loop $next
      (local.set $word (i64.load (local.get $at)))
      (i64.store offset=0x8040 (local.get $at) (i64.xor
        (i64.xor (local.get $ones) (i64.and (local.get $word) (local.get $input)))
        (i64.and (i64.load offset=0x8040 (local.get $at)) (i64.xor (local.get $operand) (i64.and (local.get $word) (local.get $both))))))
      (br_if $next (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 8))) (local.get $end)))))

  ;; Raises $count bytes of the operand to the input's sextets, eight at a time.
  (func (export "raiseToSextets") (param $count i32) (local $from i32) (local $to i32) (local $word i64) (local $old i64) (local $higher i64)
    (loop $next
      (local.set $word (i64.or (i64.and (i64.load (local.get $from)) (i64.const 0xffffff))
        (i64.shl (i64.load offset=3 (local.get $from)) (i64.const 32))))
      (local.set $word (i64.or (i64.and (local.get $word) (i64.const 0x00000fff00000fff))
        (i64.and (i64.shl (local.get $word) (i64.const 4)) (i64.const 0x0fff00000fff0000))))
      (local.set $word (i64.or (i64.and (local.get $word) (i64.const 0x003f003f003f003f))
        (i64.and (i64.shl (local.get $word) (i64.const 2)) (i64.const 0x3f003f003f003f00))))
      (local.set $old (i64.load offset=0x8040 (local.get $to)))
      ;; Each byte becomes 64 + new − old. If that has bit 6, the bits below it are the increase.
      (local.set $word (i64.sub (i64.or (local.get $word) (i64.const 0x4040404040404040)) (local.get $old)))
      (local.set $higher (i64.and (local.get $word) (i64.const 0x4040404040404040)))
      (i64.store offset=0x8040 (local.get $to) (i64.add (local.get $old)
        (i64.and (local.get $word) (i64.sub (local.get $higher) (i64.shr_u (local.get $higher) (i64.const 6))))))
      (local.set $from (i32.add (local.get $from) (i32.const 6)))
      (br_if $next (i32.lt_u (local.tee $to (i32.add (local.get $to) (i32.const 8))) (local.get $count)))))

  ;; Writes the input's bytes as sextets to the operand.
  (func (export "packSextets") (param $end i32) (local $from i32) (local $to i32) (local $word i64)
    (loop $next
      (local.set $word (i64.load (local.get $from)))
      (local.set $word (i64.or (i64.and (local.get $word) (i64.const 0x003f003f003f003f))
        (i64.shr_u (i64.and (local.get $word) (i64.const 0x3f003f003f003f00)) (i64.const 2))))
      (local.set $word (i64.or (i64.and (local.get $word) (i64.const 0x00000fff00000fff))
        (i64.shr_u (i64.and (local.get $word) (i64.const 0x0fff00000fff0000)) (i64.const 4))))
      (i64.store32 offset=0x8040 (local.get $to) (local.get $word))
      (i64.store32 offset=0x8043 (local.get $to) (i64.shr_u (local.get $word) (i64.const 32)))
      (local.set $to (i32.add (local.get $to) (i32.const 6)))
      (br_if $next (i32.lt_u (local.tee $from (i32.add (local.get $from) (i32.const 8))) (local.get $end)))))

  ;; Counts the input's bytes in the operand. A value has four counters of 32 bits, so that equal neighbours do not wait for each other.
  (func (export "countValues") (param $end i32) (local $at i32) (local $row i32)
    (memory.fill (i32.const 0x8040) (i32.const 0) (i32.const 1024))
    (loop $next
      (if (i32.lt_u (local.get $at) (local.get $end))
        (then
          (local.set $row (i32.shl (i32.load8_u (local.get $at)) (i32.const 4)))
          (i32.store offset=0x8040 (local.get $row) (i32.add (i32.load offset=0x8040 (local.get $row)) (i32.const 1)))
          (local.set $row (i32.shl (i32.load8_u offset=1 (local.get $at)) (i32.const 4)))
          (i32.store offset=0x8044 (local.get $row) (i32.add (i32.load offset=0x8044 (local.get $row)) (i32.const 1)))
          (local.set $row (i32.shl (i32.load8_u offset=2 (local.get $at)) (i32.const 4)))
          (i32.store offset=0x8048 (local.get $row) (i32.add (i32.load offset=0x8048 (local.get $row)) (i32.const 1)))
          (local.set $row (i32.shl (i32.load8_u offset=3 (local.get $at)) (i32.const 4)))
          (i32.store offset=0x804c (local.get $row) (i32.add (i32.load offset=0x804c (local.get $row)) (i32.const 1)))
          (local.set $at (i32.add (local.get $at) (i32.const 4)))
          (br $next)))))

  ;; MurmurHash64A. The operand's first word is its state, and in the end the hash.
  (func $multiply (param $word i64) (result i64)
    (i64.mul (local.get $word) (i64.const 0xc6a4a7935bd1e995)))

  (func $fold (param $word i64) (result i64)
    (i64.xor (local.get $word) (i64.shr_u (local.get $word) (i64.const 47))))

  (func $absorb (param $word i64)
    (i64.store (i32.const 0x8040) (call $multiply (i64.xor (i64.load (i32.const 0x8040)) (local.get $word)))))

  (func (export "beginHash") (param $length i32) (param $seed i32)
    (i64.store (i32.const 0x8040) (i64.xor (i64.extend_i32_u (local.get $seed)) (call $multiply (i64.extend_i32_u (local.get $length))))))

  ;; Only the last input may end within a word.
  (func (export "continueHash") (param $end i32) (local $at i32)
    (i64.store (local.get $end) (i64.const 0))
    (loop $next
      (if (i32.le_u (i32.add (local.get $at) (i32.const 8)) (local.get $end))
        (then
          (call $absorb (call $multiply (call $fold (call $multiply (i64.load (local.get $at))))))
          (local.set $at (i32.add (local.get $at) (i32.const 8)))
          (br $next))))
    (if (i32.lt_u (local.get $at) (local.get $end))
      (then (call $absorb (i64.load (local.get $at))))))

  (func (export "endHash")
    (i64.store (i32.const 0x8040) (call $fold (call $multiply (call $fold (i64.load (i32.const 0x8040))))))))
