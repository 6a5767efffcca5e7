package report

import (
	"fmt"
	"strings"
	"time"
)

// A Goal is a performance target for a scenario.
type Goal struct {
	Text   string
	reason string // explains a miss; may be empty
	check  func(s *Scenario) Outcome
}

// Because returns a copy of the goal with an explanation, which the report prints if the goal is missed.
func (g Goal) Because(reason string) Goal {
	g.reason = reason
	return g
}

// An Outcome is the result of checking a goal.
type Outcome struct {
	Figure string // the measured value, or "" if the goal was not measured
	Met    bool
}

// String returns "met", "missed" or "not measured".
func (o Outcome) String() string {
	switch {
	case o.Figure == "":
		return "not measured"
	case o.Met:
		return "met"
	default:
		return "missed"
	}
}

// Check compares the scenario's results with the goal.
func (g Goal) Check(s *Scenario) Outcome {
	if s.Ours() == nil {
		return Outcome{}
	}
	return g.check(s)
}

// AtMost returns a goal that lockctl takes at most limit times as long as the named contender.
func AtMost(limit float64, other string) Goal {
	return Goal{
		Text: fmt.Sprintf("at most %.3g × the time of %s", limit, other),
		check: func(s *Scenario) Outcome {
			return atMost(limit, s.Ours(), s.resultOf(other))
		},
	}
}

// PairAtMost returns a goal that one named contender takes at most limit times as long as another.
func PairAtMost(name string, limit float64, other string) Goal {
	return Goal{
		Text: fmt.Sprintf("%s: at most %.3g × the time of %s", name, limit, other),
		check: func(s *Scenario) Outcome {
			subject := s.resultOf(name)
			if subject == nil {
				return Outcome{}
			}
			return atMost(limit, subject, s.resultOf(other))
		},
	}
}

// AtMostBest returns a goal that lockctl takes at most limit times as long as the fastest [Peer].
func AtMostBest(limit float64) Goal {
	return Goal{
		Text: fmt.Sprintf("at most %.3g × the time of the fastest alternative", limit),
		check: func(s *Scenario) Outcome {
			best := s.fastestPeer()
			outcome := atMost(limit, s.Ours(), best)
			if best != nil {
				outcome.Figure += " (" + best.Name + ")"
			}
			return outcome
		},
	}
}

func atMost(limit float64, ours, other *Result) Outcome {
	if other == nil {
		return Outcome{}
	}
	ratio := ours.RatioTo(other)
	return Outcome{Figure: fmt.Sprintf("%.2f ×", ratio), Met: ratio <= limit}
}

// Faster returns a goal that the named contender takes at least factor times as long as lockctl.
func Faster(factor float64, other string) Goal {
	return Goal{
		Text: fmt.Sprintf("at least %.3g × faster than %s", factor, other),
		check: func(s *Scenario) Outcome {
			peer := s.resultOf(other)
			if peer == nil {
				return Outcome{}
			}
			ratio := peer.RatioTo(s.Ours())
			return Outcome{Figure: Ratio(ratio), Met: ratio >= factor}
		},
	}
}

// AtMostCount returns a goal that lockctl's value for the named count is at most limit times the other contender's.
func AtMostCount(limit float64, name, other string) Goal {
	return Goal{
		Text: fmt.Sprintf("%s: at most %.3g × that of %s", name, limit, other),
		check: func(s *Scenario) Outcome {
			peer := s.resultOf(other)
			if peer == nil {
				return Outcome{}
			}
			own, counted := s.Ours().Count(name)
			theirs, ok := peer.Count(name)
			if !counted || !ok || theirs == 0 {
				return Outcome{}
			}
			return Outcome{Figure: fmt.Sprintf("%.2f ×", own/theirs), Met: own <= limit*theirs}
		},
	}
}

// CountWithin returns a goal that lockctl's named count exceeds its count named than by at most slack.
func CountWithin(name, than string, slack float64) Goal {
	return Goal{
		Text: fmt.Sprintf("%s ≤ %s + %s", name, than, formatCount(slack)),
		check: func(s *Scenario) Outcome {
			own, counted := s.Ours().Count(name)
			other, ok := s.Ours().Count(than)
			if !counted || !ok {
				return Outcome{}
			}
			return Outcome{Figure: formatCount(own) + ", " + formatCount(other), Met: own <= other+slack}
		},
	}
}

// TimeWithin returns a goal that lockctl takes at most d per operation.
func TimeWithin(d time.Duration) Goal {
	return Goal{
		Text: "at most " + Duration(d),
		check: func(s *Scenario) Outcome {
			took := s.Ours().Time()
			return Outcome{Figure: Duration(took), Met: took <= d}
		},
	}
}

// QuantileWithin returns a goal that the q-quantile of lockctl's operation times, such as 0.99, is at most d.
func QuantileWithin(q float64, d time.Duration) Goal {
	return Goal{
		Text: fmt.Sprintf("p%.3g at most %s", 100*q, Duration(d)),
		check: func(s *Scenario) Outcome {
			took := s.Ours().Quantile(q)
			return Outcome{Figure: Duration(took), Met: took <= d}
		},
	}
}

// countTolerance allows for a server's background activity during a measurement.
const countTolerance = 0.005

// CountsAtMost returns a goal that none of lockctl's counts exceeds its limit.
func CountsAtMost(limits ...Count) Goal {
	var text []string
	for _, limit := range limits {
		text = append(text, fmt.Sprintf("%s ≤ %s", limit.Name, formatCount(limit.Value)))
	}
	return Goal{
		Text: strings.Join(text, ", "),
		check: func(s *Scenario) Outcome {
			outcome := Outcome{Met: true}
			var figures []string
			for _, limit := range limits {
				value, counted := s.Ours().Count(limit.Name)
				if !counted {
					return Outcome{}
				}
				outcome.Met = outcome.Met && value <= limit.Value+countTolerance
				figures = append(figures, limit.Name+" "+formatCount(value))
			}
			outcome.Figure = strings.Join(figures, ", ")
			return outcome
		},
	}
}
