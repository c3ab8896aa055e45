;; The inner loop of crc.ts: slicing-by-16 for a reflected CRC of up to 64 bits. After a change, run
;; `npm run generate -- kernel`.
;;
;; The memory starts with 16 tables of 256 64-bit entries. Table n has the CRC of each byte followed by n zero bytes.
;; Source: Kounavis and Berry, "A Systematic Approach to Building High Performance Software-Based CRC Generators", 2005.
(module
  (memory (export "memory") 1 1)

  ;; Returns the CRC register after the $length bytes at $at. $length is a positive multiple of 16.
  (func (export "update") (param $crc i64) (param $at i32) (param $length i32) (result i64)
    (local $end i32) (local $low i32) (local $high i32)
    (local.set $end (i32.add (local.get $at) (local.get $length)))
    (loop $next
      (local.set $crc (i64.xor (local.get $crc) (i64.load (local.get $at))))
      (local.set $low (i32.wrap_i64 (local.get $crc)))
      (local.set $high (i32.wrap_i64 (i64.shr_u (local.get $crc) (i64.const 32))))
      ;; Bytes 8 to 15 come first, because their lookups need not wait for the previous iteration. Combining the entries
      ;; in pairs halves the chain of dependent instructions.
      (i64.load offset=0x3800 (i32.shl (i32.load8_u offset=8 (local.get $at)) (i32.const 3)))
      (i64.load offset=0x3000 (i32.shl (i32.load8_u offset=9 (local.get $at)) (i32.const 3))) i64.xor
      (i64.load offset=0x2800 (i32.shl (i32.load8_u offset=10 (local.get $at)) (i32.const 3)))
      (i64.load offset=0x2000 (i32.shl (i32.load8_u offset=11 (local.get $at)) (i32.const 3))) i64.xor i64.xor
      (i64.load offset=0x1800 (i32.shl (i32.load8_u offset=12 (local.get $at)) (i32.const 3)))
      (i64.load offset=0x1000 (i32.shl (i32.load8_u offset=13 (local.get $at)) (i32.const 3))) i64.xor i64.xor
      (i64.load offset=0x0800 (i32.shl (i32.load8_u offset=14 (local.get $at)) (i32.const 3)))
      (i64.load offset=0x0000 (i32.shl (i32.load8_u offset=15 (local.get $at)) (i32.const 3))) i64.xor i64.xor
      (i64.load offset=0x7800 (i32.and (i32.shl (local.get $low) (i32.const 3)) (i32.const 0x7f8)))
      (i64.load offset=0x7000 (i32.and (i32.shr_u (local.get $low) (i32.const 5)) (i32.const 0x7f8))) i64.xor i64.xor
      (i64.load offset=0x6800 (i32.and (i32.shr_u (local.get $low) (i32.const 13)) (i32.const 0x7f8)))
      (i64.load offset=0x6000 (i32.and (i32.shr_u (local.get $low) (i32.const 21)) (i32.const 0x7f8))) i64.xor i64.xor
      (i64.load offset=0x5800 (i32.and (i32.shl (local.get $high) (i32.const 3)) (i32.const 0x7f8)))
      (i64.load offset=0x5000 (i32.and (i32.shr_u (local.get $high) (i32.const 5)) (i32.const 0x7f8))) i64.xor i64.xor
      (i64.load offset=0x4800 (i32.and (i32.shr_u (local.get $high) (i32.const 13)) (i32.const 0x7f8)))
      (i64.load offset=0x4000 (i32.and (i32.shr_u (local.get $high) (i32.const 21)) (i32.const 0x7f8))) i64.xor i64.xor
      local.set $crc
      (local.set $at (i32.add (local.get $at) (i32.const 16)))
      (br_if $next (i32.lt_u (local.get $at) (local.get $end))))
    (local.get $crc)))
