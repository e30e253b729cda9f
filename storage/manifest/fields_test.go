package manifest

import (
	"strings"
	"testing"

	"herringbone/storage/series"
)

func TestColumnNames(t *testing.T) {
	long := strings.Repeat("a", maxColumnStem)
	for names, want := range map[string]string{
		"job service.name podName":          "job service_name podname",
		"Pod pod POD":                       "label_pod pod label_pod_2",
		"service.name service_name":         "label_service_name service_name",
		"value label_value count":           "label_value_2 label_value label_count",
		"9a _file __stale__ é":              "label_9a label__file label___stale__ label__",
		"job job __name__ \xff":             "job",
		long + "1 " + long + "2 file_index": long + " label_" + long + " label_file_index",
	} {
		var wanted []series.Field
		for _, label := range strings.Fields(names) {
			wanted = append(wanted, series.Field{Label: label})
		}
		var got []string
		for _, f := range (Fields{}).assign(wanted) {
			got = append(got, f.Column)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q has the columns %q, want %q", names, got, want)
		}
	}
}
