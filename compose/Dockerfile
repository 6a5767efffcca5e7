# The lockctl binary and an empty data directory, laid out as in the release image.
# cluster.sh builds it without pulling from a registry.
FROM scratch
COPY lockctl /usr/bin/lockctl
# A new volume inherits the owner of the directory on which it is mounted, here /var/lib/lockctl.
COPY --chown=65534:65534 var /var
# There is no /tmp, and SQLite sorts large results in temporary files.
ENV PATH=/usr/bin TMPDIR=/var/lib/lockctl
USER 65534:65534
ENTRYPOINT ["/usr/bin/lockctl"]
