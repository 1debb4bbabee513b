//go:build !purego

#include "textflag.h"

// Masks for VPSHUFB. The 16 bytes at r move the first r bytes to the end, those at 16+r drop them.
DATA shifts<>+0(SB)/8, $0x8080808080808080
DATA shifts<>+8(SB)/8, $0x8080808080808080
DATA shifts<>+16(SB)/8, $0x0706050403020100
DATA shifts<>+24(SB)/8, $0x0F0E0D0C0B0A0908
DATA shifts<>+32(SB)/8, $0x8080808080808080
DATA shifts<>+40(SB)/8, $0x8080808080808080
GLOBL shifts<>(SB), RODATA|NOPTR, $48

// FOLD moves the blocks in acc forward by the factors k, and adds next. It overwrites tmp.
#define FOLD(acc, k, next, tmp) \
	VPCLMULQDQ $0x00, k, acc, tmp; \
	VPCLMULQDQ $0x11, k, acc, acc; \
	VPXOR      next, tmp, tmp;     \
	VPXOR      tmp, acc, acc

// func fold(register uint32, b []byte, factors *[14]uint64) uint32
TEXT ·fold(SB), NOSPLIT, $0-44
	MOVL    register+0(FP), AX
	MOVQ    b_base+8(FP), SI
	MOVQ    b_len+16(FP), CX
	MOVQ    factors+32(FP), DX
	VMOVDQU 64(DX), X7

	// Leading zeros leave an empty register empty, so they fill the odd bytes at the front up to a block.
	MOVQ    CX, BX
	ANDQ    $15, BX
	LEAQ    shifts<>(SB), DI
	VMOVD   AX, X1
	VPXOR   (SI), X1, X0
	VPSHUFB (DI)(BX*1), X0, X0
	VPSHUFB 16(DI)(BX*1), X1, X1
	VPXOR   (SI)(BX*1), X1, X1
	FOLD(X0, X7, X1, X4)
	LEAQ    16(SI)(BX*1), SI
	SUBQ    BX, CX
	SUBQ    $16, CX

	CMPQ        CX, $48
	JB          by16
	CMPB        ·wide(SB), $0
	JE          halves
	VINSERTI128 $1, (SI), Y0, Y0
	ADDQ        $16, SI
	SUBQ        $16, CX
	VBROADCASTI128 48(DX), Y6
	CMPQ        CX, $96
	JB          by32

	// Four chains, so that no multiplication waits for the previous one.
	VMOVDQU        (SI), Y1
	VMOVDQU        32(SI), Y2
	VMOVDQU        64(SI), Y3
	ADDQ           $96, SI
	SUBQ           $96, CX
	VBROADCASTI128 (DX), Y5

by128:
	CMPQ CX, $128
	JB   join
	FOLD(Y0, Y5, (SI), Y4)
	FOLD(Y1, Y5, 32(SI), Y4)
	FOLD(Y2, Y5, 64(SI), Y4)
	FOLD(Y3, Y5, 96(SI), Y4)
	ADDQ $128, SI
	SUBQ $128, CX
	JMP  by128

join:
	FOLD(Y2, Y6, Y3, Y4)
	VBROADCASTI128 32(DX), Y5
	FOLD(Y1, Y5, Y2, Y4)
	VBROADCASTI128 16(DX), Y5
	FOLD(Y0, Y5, Y1, Y4)

by32:
	CMPQ CX, $32
	JB   narrow
	FOLD(Y0, Y6, (SI), Y4)
	ADDQ $32, SI
	SUBQ $32, CX
	JMP  by32

narrow:
	VEXTRACTI128 $1, Y0, X1
	FOLD(X0, X7, X1, X4)
	VZEROUPPER
	JMP by16

	// The same four chains in registers of 16 bytes.
halves:
	VMOVDQU (SI), X1
	VMOVDQU 16(SI), X2
	VMOVDQU 32(SI), X3
	ADDQ    $48, SI
	SUBQ    $48, CX
	VMOVDQU 32(DX), X5

by64:
	CMPQ CX, $64
	JB   joinHalves
	FOLD(X0, X5, (SI), X4)
	FOLD(X1, X5, 16(SI), X4)
	FOLD(X2, X5, 32(SI), X4)
	FOLD(X3, X5, 48(SI), X4)
	ADDQ $64, SI
	SUBQ $64, CX
	JMP  by64

joinHalves:
	VMOVDQU 48(DX), X6
	FOLD(X0, X6, X2, X4)
	FOLD(X1, X6, X3, X4)
	FOLD(X0, X7, X1, X4)

by16:
	TESTQ CX, CX
	JZ    reduce
	FOLD(X0, X7, (SI), X4)
	ADDQ  $16, SI
	SUBQ  $16, CX
	JMP   by16

	// From 128 bits to 96, to 64, and by Barrett's method to 32. X3 keeps the low 32 bits.
reduce:
	VPCMPEQD   X3, X3, X3
	VPSRLQ     $32, X3, X3
	VPCLMULQDQ $0x10, X7, X0, X1
	VPSRLDQ    $8, X0, X0
	VPXOR      X1, X0, X0
	VPAND      X3, X0, X1
	VPCLMULQDQ $0x00, 80(DX), X1, X1
	VPSRLDQ    $4, X0, X0
	VPXOR      X1, X0, X0
	VPAND      X3, X0, X1
	VPCLMULQDQ $0x00, 96(DX), X1, X1
	VPAND      X3, X1, X1
	VPCLMULQDQ $0x10, 96(DX), X1, X1
	VPXOR      X1, X0, X0
	VPEXTRD    $1, X0, AX
	MOVL       AX, ret+40(FP)
	RET

// func hasVPCLMULQDQ() bool
TEXT ·hasVPCLMULQDQ(SB), NOSPLIT, $0-1
	MOVL  $7, AX
	XORL  CX, CX
	CPUID
	BTL   $10, CX
	SETCS ret+0(FP)
	RET
