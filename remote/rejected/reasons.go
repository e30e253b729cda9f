package rejected

import (
	"net/http"

	"herringbone/storage/series"
)

// The reasons for rejecting a whole request. Those for single samples are series.Reasons.
const (
	Malformed     series.Reason = "malformed_request"
	Unauthorized  series.Reason = "unauthorized"
	WrongEndpoint series.Reason = "wrong_endpoint"
	TooLarge      series.Reason = "request_too_large"
	Throttled     series.Reason = "request_limit"
	Unavailable   series.Reason = "unavailable"
)

// Request returns the rejection of a whole request that has failed with an HTTP status.
func Request(status int, message string) series.Rejection {
	reason := Unavailable
	switch status {
	case http.StatusBadRequest:
		reason = Malformed
	case http.StatusUnauthorized, http.StatusForbidden:
		reason = Unauthorized
	case http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusUnsupportedMediaType:
		reason = WrongEndpoint
	case http.StatusRequestEntityTooLarge:
		reason = TooLarge
	case http.StatusTooManyRequests:
		reason = Throttled
	}
	return series.Rejection{Reason: reason, Example: message}
}

var remedies = map[series.Reason]string{
	series.ReasonLabels:        "Correct or drop the label in the client. Every series needs a metric name and unique label names.",
	series.ReasonFuture:        "Check the client's clock and the unit of its timestamps.",
	series.ReasonTooOld:        "Check the client's clock. To store history, first raise the retention period or the size limit.",
	series.ReasonTime:          "Check the unit of the client's timestamps.",
	series.ReasonHistogram:     "Correct the histogram's buckets and count in the client, or upgrade its library.",
	series.ReasonExemplar:      "Correct the exemplar in the client. Its sample is not affected.",
	series.ReasonEmpty:         "No data was lost. The client need not send series without samples.",
	series.ReasonLimit:         "Send fewer series, or raise the limit that the message names.",
	series.ReasonExemplarLimit: "Send fewer exemplars, or raise limits.exemplars_per_second. Samples are not affected.",
	series.ReasonUntranslated:  "Correct the line or data point in the client. For OTLP deltas, export cumulative temporality, or enable a feature flag that the message names.",
	series.ReasonText:          "Exclude string fields in the client, or convert them to tags. Numeric fields are not affected.",
	series.ReasonAborted:       "Correct the other rejected samples of the request, or allow partial writes.",
	series.ReasonNotAllowed:    "Add the labels that the token's selectors require, or use another token.",
	series.ReasonDownsampled:   "If the samples were sent before, nothing is lost. To replace the downsampled data, delete the series in that time range, and send all of its samples again.",

	Malformed:     "Check that the client's protocol, compression and parameters suit the path.",
	Unauthorized:  "Give the client a valid token with the write permission, and the right tenant.",
	WrongEndpoint: "Correct the client's URL, port or protocol.",
	TooLarge:      "Lower the client's batch size.",
	Throttled:     "Send less, or raise the limit that the message names. The samples are lost unless the client retries on 429.",
	Unavailable:   "Most clients retry, so nothing is lost yet. If it continues, remove the cause that the message names.",
}
