package verdict

import "math"

// tails returns the chance that Student's t with so many degrees of freedom, at least 1, is farther from 0 than t.
//
// With t = √freedom · tan θ the density of θ is proportional to cos^(freedom-1) θ on a finite range, which Simpson's
// rule integrates also for the fractional degrees of unpaired sides.
func tails(t, freedom float64) float64 {
	const steps = 256
	step := math.Atan2(math.Sqrt(freedom), math.Abs(t)) / steps // from π/2 down to θ
	density := func(i int) float64 { return math.Pow(math.Sin(float64(i)*step), freedom-1) }
	sum := density(0) + density(steps)
	for i := 1; i < steps; i++ {
		sum += float64(2+2*(i%2)) * density(i)
	}
	return min(1, scale(freedom)*sum*step/3)
}

// scale makes the density of θ over both tails add up to 1.
func scale(freedom float64) float64 {
	above, _ := math.Lgamma((freedom + 1) / 2)
	below, _ := math.Lgamma(freedom / 2)
	return 2 * math.Exp(above-below) / math.SqrtPi
}

// critical is the inverse of tails. In logarithms that function is concave and nearly straight, so Newton's method
// needs about three steps.
func critical(risk, freedom float64) float64 {
	t := 3.0
	for range 50 {
		chance := tails(t, freedom)
		density := scale(freedom) / math.Sqrt(freedom) * math.Pow(1+t*t/freedom, -(freedom+1)/2)
		step := math.Log(chance/risk) * chance / (t * density)
		t *= math.Exp(min(step, 2))
		if math.Abs(step) < 1e-3 { // the error is about its square
			break
		}
	}
	return t
}
