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
	above, _ := math.Lgamma((freedom + 1) / 2)
	below, _ := math.Lgamma(freedom / 2)
	return min(1, 2*math.Exp(above-below)/math.SqrtPi*sum*step/3)
}

// critical is the inverse of tails.
func critical(risk, freedom float64) float64 {
	low, high := 1.0, 1e8
	for high > low*1.00001 {
		if mid := math.Sqrt(low * high); tails(mid, freedom) > risk {
			low = mid
		} else {
			high = mid
		}
	}
	return high
}
