package main

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"

	"github.com/prometheus/common/model"
)

// panelResult summarises the response to one query of a dashboard. It ignores values that are not finite.
type panelResult struct {
	query         string
	means         map[model.Fingerprint]float64 // By series, without the metric name, which the servers drop in different cases.
	points, zeros int
}

func parsePanelResults(requests []question, bodies [][]byte) ([]panelResult, error) {
	results := make([]panelResult, len(bodies))
	for i, body := range bodies {
		results[i].query = strings.Join(strings.Fields(requests[i].String()), " ")
		if err := results[i].parse(body); err != nil {
			return nil, fmt.Errorf("%v: %w", requests[i], err)
		}
	}
	return results, nil
}

func (r *panelResult) parse(body []byte) error {
	var response struct {
		Data struct {
			Result []struct {
				Metric model.Metric
				Value  *model.SamplePair
				Values []model.SamplePair
			}
		}
	}
	if err := json.Unmarshal(body, &response); err != nil {
		return err
	}
	r.means = map[model.Fingerprint]float64{}
	for _, s := range response.Data.Result {
		if s.Value != nil {
			s.Values = append(s.Values, *s.Value)
		}
		sum, n := 0.0, 0
		for _, p := range s.Values {
			v := float64(p.Value)
			if math.IsNaN(v) || math.IsInf(v, 0) {
				continue
			}
			sum, n = sum+v, n+1
			if v == 0 {
				r.zeros++
			}
		}
		if n > 0 {
			delete(s.Metric, model.MetricNameLabel)
			r.means[s.Metric.Fingerprint()] += sum / float64(n)
			r.points += n
		}
	}
	return nil
}

// errorAgainst returns the differences between the means of the series, relative to the means of want. A missing series
// has the mean 0.
func (r panelResult) errorAgainst(want panelResult) float64 {
	var difference, total float64
	for key, mean := range want.means {
		difference, total = difference+math.Abs(r.means[key]-mean), total+math.Abs(mean)
	}
	for key, mean := range r.means {
		if _, wanted := want.means[key]; !wanted {
			difference += math.Abs(mean)
		}
	}
	if difference == 0 {
		return 0
	}
	return difference / total
}
