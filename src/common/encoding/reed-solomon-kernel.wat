;; The inner loop of reed-solomon.ts. After a change, run `npm run generate -- kernel`.
;;
;; Multiplication distributes over xor, so the product of a byte is the xor of the products of its two nibbles. One
;; swizzle looks up 16 of those at once. Source: Plank, Greenan and Miller, "Screaming Fast Galois Field Arithmetic
;; Using Intel SIMD Instructions", FAST 2013.
(module
  (import "pool" "memory" (memory 1))

  ;; target ^= c * source. $length is a positive multiple of 16. $table is the address of the products of c with the 16
  ;; low nibbles, followed by those with the 16 high nibbles.
  (func (export "multiplyAdd") (param $target i32) (param $source i32) (param $length i32) (param $table i32)
    (local $low v128) (local $high v128) (local $mask v128) (local $bytes v128) (local $end i32)
    (local.set $low (v128.load (local.get $table)))
    (local.set $high (v128.load offset=16 (local.get $table)))
    (local.set $mask (i8x16.splat (i32.const 0x0f)))
    (local.set $end (i32.add (local.get $source) (local.get $length)))
    (loop $next
      (local.set $bytes (v128.load (local.get $source)))
      (v128.store (local.get $target)
        (v128.xor (v128.load (local.get $target))
          (v128.xor
            (i8x16.swizzle (local.get $low) (v128.and (local.get $bytes) (local.get $mask)))
            (i8x16.swizzle (local.get $high)
              (v128.and (i16x8.shr_u (local.get $bytes) (i32.const 4)) (local.get $mask))))))
      (local.set $target (i32.add (local.get $target) (i32.const 16)))
      (local.set $source (i32.add (local.get $source) (i32.const 16)))
      (br_if $next (i32.lt_u (local.get $source) (local.get $end))))))
