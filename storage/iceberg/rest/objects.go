package rest

import (
	"encoding/xml"
	"errors"
	"io"
	"net/http"
	"path"
	"strconv"
	"time"

	"herringbone/storage/bucket"
	"herringbone/storage/status"
)

const (
	localBucket = "herringbone"
	// LocalLocation is the URL by which engines know a store on local disk.
	LocalLocation = "s3://" + localBucket
	// ObjectPath is the S3 endpoint, below the node's URL.
	ObjectPath = Path + "/s3"
	// ObjectPattern is the route of objects. It authenticates its requests itself.
	ObjectPattern = "GET " + ObjectPath + "/" + localBucket + "/{name...}"
)

// modified is the modification time of all objects. They never change, but some clients require the header.
var modified = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

// s3Error is an error in the format of S3.
type s3Error struct {
	status        int
	Code, Message string
}

func (e s3Error) Error() string { return e.Message }

// serveObject implements S3's HeadObject and GetObject.
func (s *Server) serveObject(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	o, err := s.open(r, name)
	if err != nil {
		e, ok := errors.AsType[s3Error](err)
		switch {
		case ok:
		case errors.Is(err, bucket.ErrNotFound):
			e = s3Error{http.StatusNotFound, "NoSuchKey", "the object is not part of a current or recent snapshot: load the table again"}
		default:
			e = s3Error{status.Prepare(w, err), "InternalError", err.Error()}
			if e.status < http.StatusInternalServerError {
				e.status, e.Code = http.StatusForbidden, "AccessDenied"
			}
		}
		w.Header().Set("Content-Type", "application/xml")
		w.WriteHeader(e.status)
		_ = xml.NewEncoder(w).EncodeElement(e, xml.StartElement{Name: xml.Name{Local: "Error"}}) // The client may have disconnected.
		return
	}
	defer o.Close()
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("ETag", strconv.Quote(path.Base(name)))
	http.ServeContent(w, r, "", modified, io.NewSectionReader(o, 0, o.Size()))
}

func (s *Server) open(r *http.Request, name string) (bucket.Object, error) {
	c, err := s.verify(r, name) // Unless Options.Local is set, no credentials are ever issued.
	if err != nil {
		return nil, err
	}
	if err := s.opts.Access.CheckDelegation(c.Delegation, c.Namespace.Tenant); err != nil {
		return nil, err
	}
	if now, enabled := s.opts.Tables.Namespace(c.Namespace.Tenant); !enabled || now != c.Namespace {
		return nil, s3Error{http.StatusForbidden, "AccessDenied", "the tenant has disabled Iceberg or has been deleted"}
	}
	return s.opts.Tables.Open(r.Context(), c.Namespace, name)
}
