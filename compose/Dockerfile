# An image that contains only the lockctl binary. cluster.sh builds it without pulling from a registry.
FROM scratch
COPY lockctl /lockctl
ENTRYPOINT ["/lockctl"]
