;; The inner loop of reed-solomon.ts. After a change, run `npm run generate -- kernel`.
;;
;; Multiplication distributes over xor, so the product of a byte is the xor of the products of its two nibbles. One
;; swizzle looks up 16 of those at once. A relaxed swizzle is deterministic, because every index is below 16.
;; Source: Plank, Greenan and Miller, "Screaming Fast Galois Field Arithmetic Using Intel SIMD Instructions", FAST 2013.
(module
  (import "pool" "memory" (memory 1 65536 shared))

  ;; Writes the sum of $termCount products to $target, whose $length is a positive multiple of 64. Each term at $terms
  ;; is two addresses: that of a source, and that of its factor's products with the 16 low and the 16 high nibbles.
  (func (export "combine") (param $target i32) (param $length i32) (param $terms i32) (param $termCount i32)
    (local $at i32) (local $term i32) (local $termsEnd i32) (local $source i32) (local $table i32)
    (local $low v128) (local $high v128) (local $mask v128) (local $bytes v128)
    (local $sum0 v128) (local $sum1 v128) (local $sum2 v128) (local $sum3 v128)
    (local.set $mask (i8x16.splat (i32.const 0x0f)))
    (local.set $termsEnd (i32.add (local.get $terms) (i32.shl (local.get $termCount) (i32.const 3))))
    (loop $nextStep
      (local.set $sum0 (local.tee $sum1 (local.tee $sum2 (local.tee $sum3 (v128.const i64x2 0 0)))))
      (local.set $term (local.get $terms))
      (loop $nextTerm
        (local.set $source (i32.add (i32.load (local.get $term)) (local.get $at)))
        (local.set $table (i32.load offset=4 (local.get $term)))
        (local.set $low (v128.load (local.get $table)))
        (local.set $high (v128.load offset=16 (local.get $table)))
        (local.set $bytes (v128.load offset=0 (local.get $source)))
        (local.set $sum0 (v128.xor (local.get $sum0) (v128.xor
          (i8x16.relaxed_swizzle (local.get $low) (v128.and (local.get $bytes) (local.get $mask)))
          (i8x16.relaxed_swizzle (local.get $high)
            (v128.and (i16x8.shr_u (local.get $bytes) (i32.const 4)) (local.get $mask))))))
        (local.set $bytes (v128.load offset=16 (local.get $source)))
        (local.set $sum1 (v128.xor (local.get $sum1) (v128.xor
          (i8x16.relaxed_swizzle (local.get $low) (v128.and (local.get $bytes) (local.get $mask)))
          (i8x16.relaxed_swizzle (local.get $high)
            (v128.and (i16x8.shr_u (local.get $bytes) (i32.const 4)) (local.get $mask))))))
        (local.set $bytes (v128.load offset=32 (local.get $source)))
        (local.set $sum2 (v128.xor (local.get $sum2) (v128.xor
          (i8x16.relaxed_swizzle (local.get $low) (v128.and (local.get $bytes) (local.get $mask)))
          (i8x16.relaxed_swizzle (local.get $high)
            (v128.and (i16x8.shr_u (local.get $bytes) (i32.const 4)) (local.get $mask))))))
        (local.set $bytes (v128.load offset=48 (local.get $source)))
        (local.set $sum3 (v128.xor (local.get $sum3) (v128.xor
          (i8x16.relaxed_swizzle (local.get $low) (v128.and (local.get $bytes) (local.get $mask)))
          (i8x16.relaxed_swizzle (local.get $high)
            (v128.and (i16x8.shr_u (local.get $bytes) (i32.const 4)) (local.get $mask))))))
        (local.set $term (i32.add (local.get $term) (i32.const 8)))
        (br_if $nextTerm (i32.lt_u (local.get $term) (local.get $termsEnd))))
      (v128.store offset=0 (local.get $target) (local.get $sum0))
      (v128.store offset=16 (local.get $target) (local.get $sum1))
      (v128.store offset=32 (local.get $target) (local.get $sum2))
      (v128.store offset=48 (local.get $target) (local.get $sum3))
      (local.set $target (i32.add (local.get $target) (i32.const 64)))
      (local.set $at (i32.add (local.get $at) (i32.const 64)))
      (br_if $nextStep (i32.lt_u (local.get $at) (local.get $length))))))
