;; The block format of LZ4. `npm run assemble` makes lz4-binary.json of this file.
;;
;; A block is a row of sequences: token, [count], literals, u16 distance, [count]. The token's high half is the number of literals,
;; and its low half the length of the match minus 4. A half of 15 continues in a count: bytes that are added, up to the first
;; one below 255. The last sequence ends after its literals.
;;
;; Copies go in whole words, and touch up to 32 bytes after their end. There is no SIMD, which some processors lack.
(module
  ;; The first 8 KiB hold the low 16 bits of the latest address for each hash.
  (memory (export "memory") 9 9)

  ;; Writes the part of $count that its token cannot hold. Returns the address after it.
  (func $writeCount (param $to i32) (param $count i32) (result i32)
    (local.set $count (i32.sub (local.get $count) (i32.const 15)))
    (loop $more
      (if (i32.ge_u (local.get $count) (i32.const 255))
        (then
          (i32.store8 (local.get $to) (i32.const 255))
          (local.set $to (i32.add (local.get $to) (i32.const 1)))
          (local.set $count (i32.sub (local.get $count) (i32.const 255)))
          (br $more))))
    (i32.store8 (local.get $to) (local.get $count))
    (i32.add (local.get $to) (i32.const 1)))

  (func $half (param $count i32) (result i32)
    (select (local.get $count) (i32.const 15) (i32.lt_u (local.get $count) (i32.const 15))))

  ;; Writes a token and its literals. Returns the address after them.
  (func $writeLiterals (param $to i32) (param $from i32) (param $count i32) (param $matched i32) (result i32)
    (i32.store8 (local.get $to)
      (i32.or (i32.shl (call $half (local.get $count)) (i32.const 4)) (call $half (local.get $matched))))
    (local.set $to (i32.add (local.get $to) (i32.const 1)))
    (if (i32.lt_u (local.get $count) (i32.const 15))
      (then
        (i64.store (local.get $to) (i64.load (local.get $from)))
        (i64.store offset=8 (local.get $to) (i64.load offset=8 (local.get $from))))
      (else
        (local.set $to (call $writeCount (local.get $to) (local.get $count)))
        (memory.copy (local.get $to) (local.get $from) (local.get $count))))
    (i32.add (local.get $to) (local.get $count)))

  ;; Returns the first address from $at on, up to $limit, whose byte differs from the one $distance before it.
  (func $matchEnd (param $at i32) (param $distance i32) (param $limit i32) (result i32)
    (local $difference i64)
    (loop $words
      (local.set $difference
        (i64.xor (i64.load (local.get $at)) (i64.load (i32.sub (local.get $at) (local.get $distance)))))
      (local.set $at (i32.add (local.get $at) (i32.shr_u (i32.wrap_i64 (i64.ctz (local.get $difference))) (i32.const 3))))
      (br_if $words (i32.and (i64.eqz (local.get $difference)) (i32.lt_u (local.get $at) (local.get $limit)))))
    (select (local.get $at) (local.get $limit) (i32.lt_u (local.get $at) (local.get $limit))))

  ;; Remembers $at under the hash of its 5 bytes. Returns the distance to the address that was there.
  (func $remember (param $at i32) (result i32)
    (local $entry i32)
    (local.set $entry
      (i32.shl
        (i32.wrap_i64 (i64.shr_u (i64.mul (i64.load (local.get $at)) (i64.const 0x4f1bbcdcbb000000)) (i64.const 52)))
        (i32.const 1)))
    (i32.and (i32.sub (local.get $at) (i32.load16_u (local.get $entry))) (i32.const 0xffff))
    (i32.store16 (local.get $entry) (local.get $at)))

  ;; Returns the address after the block.
  (func (export "compress") (param $start i32) (param $end i32) (param $to i32) (result i32)
    (local $at i32) (local $literals i32) (local $distance i32) (local $after i32) (local $matched i32)
    (memory.fill (i32.const 0) (i32.const 0) (i32.const 8192))
    (local.set $at (local.tee $literals (local.get $start)))
    (block $done
      (loop $search
        ;; The format lets no match begin in the last 12 bytes, or reach into the last 5.
        (br_if $done (i32.gt_u (i32.add (local.get $at) (i32.const 12)) (local.get $end)))
        (local.set $distance (call $remember (local.get $at)))
        (block $found
          (if (i32.lt_u (i32.sub (local.get $distance) (i32.const 1)) (i32.sub (local.get $at) (local.get $start)))
            (then (br_if $found (i32.eq (i32.load (local.get $at)) (i32.load (i32.sub (local.get $at) (local.get $distance)))))))
          ;; Steps grow while nothing matches.
          (local.set $at
            (i32.add
              (i32.add (local.get $at) (i32.const 1))
              (i32.shr_u (i32.sub (local.get $at) (local.get $literals)) (i32.const 7))))
          (br $search))
        (local.set $after
          (call $matchEnd (i32.add (local.get $at) (i32.const 4)) (local.get $distance) (i32.sub (local.get $end) (i32.const 5))))
        (block $extended
          (loop $back
            (br_if $extended (i32.eq (local.get $at) (local.get $literals)))
            (br_if $extended (i32.eq (i32.sub (local.get $at) (local.get $distance)) (local.get $start)))
            (br_if $extended
              (i32.ne
                (i32.load8_u (i32.sub (local.get $at) (i32.const 1)))
                (i32.load8_u (i32.sub (i32.sub (local.get $at) (i32.const 1)) (local.get $distance)))))
            (local.set $at (i32.sub (local.get $at) (i32.const 1)))
            (br $back)))
        (local.set $matched (i32.sub (i32.sub (local.get $after) (local.get $at)) (i32.const 4)))
        (local.set $to
          (call $writeLiterals (local.get $to) (local.get $literals) (i32.sub (local.get $at) (local.get $literals)) (local.get $matched)))
        (i32.store16 (local.get $to) (local.get $distance))
        (local.set $to (i32.add (local.get $to) (i32.const 2)))
        (if (i32.ge_u (local.get $matched) (i32.const 15))
          (then (local.set $to (call $writeCount (local.get $to) (local.get $matched)))))
        (drop (call $remember (i32.sub (local.get $after) (i32.const 2))))
        (local.set $at (local.tee $literals (local.get $after)))
        (br $search)))
    (call $writeLiterals (local.get $to) (local.get $literals) (i32.sub (local.get $end) (local.get $literals)) (i32.const 0)))

  ;; Returns 1 if the block fills exactly [$start, $limit), or else 0. REQUIRES: the byte at $end is 0, which ends any count.
  (func (export "decompress") (param $from i32) (param $end i32) (param $start i32) (param $limit i32) (result i32)
    (local $to i32) (local $token i32) (local $count i32) (local $byte i32) (local $distance i32) (local $match i32) (local $after i32)
    (local.set $to (local.get $start))
    (block $malformed
      (loop $sequences
        (br_if $malformed (i32.ge_u (local.get $from) (local.get $end)))
        (local.set $token (i32.load8_u (local.get $from)))
        (local.set $from (i32.add (local.get $from) (i32.const 1)))
        (local.set $count (i32.shr_u (local.get $token) (i32.const 4)))
        (if (i32.lt_u (local.get $count) (i32.const 15))
          (then
            (i64.store (local.get $to) (i64.load (local.get $from)))
            (i64.store offset=8 (local.get $to) (i64.load offset=8 (local.get $from))))
          (else
            (loop $more
              (local.set $count (i32.add (local.get $count) (local.tee $byte (i32.load8_u (local.get $from)))))
              (local.set $from (i32.add (local.get $from) (i32.const 1)))
              (br_if $more (i32.eq (local.get $byte) (i32.const 255))))
            (br_if $malformed (i32.gt_u (i32.add (local.get $from) (local.get $count)) (local.get $end)))
            (br_if $malformed (i32.gt_u (i32.add (local.get $to) (local.get $count)) (local.get $limit)))
            (memory.copy (local.get $to) (local.get $from) (local.get $count))))
        (local.set $from (i32.add (local.get $from) (local.get $count)))
        (local.set $to (i32.add (local.get $to) (local.get $count)))
        (if (i32.gt_u (i32.add (local.get $from) (i32.const 2)) (local.get $end))
          (then (return (i32.and (i32.eq (local.get $from) (local.get $end)) (i32.eq (local.get $to) (local.get $limit))))))

        (local.set $distance (i32.load16_u (local.get $from)))
        (br_if $malformed (i32.ge_u (i32.sub (local.get $distance) (i32.const 1)) (i32.sub (local.get $to) (local.get $start))))
        ;; The first byte of a count is read without a branch, since half of JSON's matches have one.
        (local.set $token (i32.and (local.get $token) (i32.const 15)))
        (local.set $count (i32.eq (local.get $token) (i32.const 15)))
        (local.set $byte (i32.and (i32.load8_u offset=2 (local.get $from)) (i32.sub (i32.const 0) (local.get $count))))
        (local.set $from (i32.add (i32.add (local.get $from) (i32.const 2)) (local.get $count)))
        (local.set $after (i32.add (i32.add (local.get $to) (i32.const 4)) (i32.add (local.get $token) (local.get $byte))))
        (if (i32.eq (local.get $byte) (i32.const 255))
          (then
            (loop $more
              (local.set $after (i32.add (local.get $after) (local.tee $byte (i32.load8_u (local.get $from)))))
              (local.set $from (i32.add (local.get $from) (i32.const 1)))
              (br_if $more (i32.eq (local.get $byte) (i32.const 255))))))
        (br_if $malformed (i32.gt_u (local.get $after) (local.get $limit)))
        (local.set $match (i32.sub (local.get $to) (local.get $distance)))
        (block $copied
          ;; A short pattern is doubled until it is longer than a word.
          (if (i32.lt_u (local.get $distance) (i32.const 8))
            (then
              (loop $double
                (i64.store (local.get $to) (i64.load (local.get $match)))
                (local.set $to (i32.add (local.get $to) (local.get $distance)))
                (br_if $copied (i32.ge_u (local.get $to) (local.get $after)))
                (br_if $double (i32.le_u (local.tee $distance (i32.shl (local.get $distance) (i32.const 1))) (i32.const 8))))))
          (loop $words
            (i64.store (local.get $to) (i64.load (local.get $match)))
            (i64.store offset=8 (local.get $to) (i64.load offset=8 (local.get $match)))
            (i64.store offset=16 (local.get $to) (i64.load offset=16 (local.get $match)))
            (i64.store offset=24 (local.get $to) (i64.load offset=24 (local.get $match)))
            (local.set $match (i32.add (local.get $match) (i32.const 32)))
            (br_if $words (i32.lt_u (local.tee $to (i32.add (local.get $to) (i32.const 32))) (local.get $after)))))
        (local.set $to (local.get $after))
        (br $sequences)))
    (i32.const 0)))
