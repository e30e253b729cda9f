# Herringbone's configuration. Keys that you omit keep their defaults.
#
# List the keys and their defaults: herringbone config --comments
# Check this file after a change:   herringbone check-config /etc/herringbone/herringbone.yml
#
# To use an example, remove the # in front of its keys.

# Delete samples after 400 days. By default, they are retained forever.
#storage:
#  retention: 400d

# Back up continuously. This directory should be on a separate disk.
#backup:
#  to: /var/backups/herringbone/continuous

# Reject the samples of new series while a tenant has this many active series.
#limits:
#  active_series: 1000000
