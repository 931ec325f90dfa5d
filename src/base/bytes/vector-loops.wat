;; The loops of word-loops.wat that are faster with SIMD, on its memory and with its rules.
(module
  (import "words" "memory" (memory 2 2))

  (func $maskOf (param $terms i32) (param $term i32) (result v128)
    (i32x4.splat (select (i32.const -1) (i32.const 0) (i32.and (local.get $terms) (local.get $term)))))

  (func (export "combine") (param $end i32) (param $terms i32)
    (local $at i32) (local $word v128) (local $ones v128) (local $input v128) (local $operand v128) (local $both v128)
    (local.set $ones (call $maskOf (local.get $terms) (i32.const 1)))
    (local.set $input (call $maskOf (local.get $terms) (i32.const 2)))
    (local.set $operand (call $maskOf (local.get $terms) (i32.const 4)))
    (local.set $both (call $maskOf (local.get $terms) (i32.const 8)))
    (loop $next
      (local.set $word (v128.load (local.get $at)))
      (v128.store offset=0x8040 (local.get $at) (v128.xor
        (v128.xor (local.get $ones) (v128.and (local.get $word) (local.get $input)))
        (v128.and (v128.load offset=0x8040 (local.get $at)) (v128.xor (local.get $operand) (v128.and (local.get $word) (local.get $both))))))
      (br_if $next (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 16))) (local.get $end)))))

  ;; Each lane of 16 bits gets the two bytes that hold two sextets. The product moves those to its upper 12 bits.
  (func (export "raiseToSextets") (param $count i32) (local $from i32) (local $to i32) (local $pairs v128)
    (loop $next
      (local.set $pairs (i16x8.mul
        (i8x16.swizzle (v128.load (local.get $from)) (v128.const i8x16 0 1 1 2 3 4 4 5 6 7 7 8 9 10 10 11))
        (v128.const i16x8 16 1 16 1 16 1 16 1)))
      (v128.store offset=0x8040 (local.get $to) (i8x16.max_u (v128.load offset=0x8040 (local.get $to)) (v128.or
        (v128.and (i16x8.shr_u (local.get $pairs) (i32.const 4)) (v128.const i64x2 0x003f003f003f003f 0x003f003f003f003f))
        (v128.and (i16x8.shr_u (local.get $pairs) (i32.const 2)) (v128.const i64x2 0x3f003f003f003f00 0x3f003f003f003f00)))))
      (local.set $from (i32.add (local.get $from) (i32.const 12)))
      (br_if $next (i32.lt_u (local.tee $to (i32.add (local.get $to) (i32.const 16))) (local.get $count)))))

  ;; Joins two sextets in each lane of 16 bits, and then two such lanes.
  (func (export "packSextets") (param $end i32) (local $from i32) (local $to i32) (local $pairs v128)
    (loop $next
      (local.set $pairs (v128.load (local.get $from)))
      (local.set $pairs (v128.or
        (v128.and (local.get $pairs) (v128.const i64x2 0x003f003f003f003f 0x003f003f003f003f))
        (i16x8.shr_u (v128.and (local.get $pairs) (v128.const i64x2 0x3f003f003f003f00 0x3f003f003f003f00)) (i32.const 2))))
      (v128.store offset=0x8040 (local.get $to) (i8x16.swizzle
        (i32x4.dot_i16x8_s (local.get $pairs) (v128.const i16x8 1 4096 1 4096 1 4096 1 4096))
        (v128.const i8x16 0 1 2 4 5 6 8 9 10 12 13 14 0 0 0 0)))
      (local.set $to (i32.add (local.get $to) (i32.const 12)))
      (br_if $next (i32.lt_u (local.tee $from (i32.add (local.get $from) (i32.const 16))) (local.get $end))))))
