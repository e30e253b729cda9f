// Package work is how work is done: on several cores, making way for requests, again after
// failures, with bounded garbage, once for all who ask. It knows nothing of samples and files.
package work
