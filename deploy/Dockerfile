# From the root of the repository: docker build -f deploy/Dockerfile -t orders .
FROM rust:1.100-bookworm AS build
# For the notices of Swagger UI.
RUN apt-get update && apt-get install -y --no-install-recommends npm
WORKDIR /src
COPY . .
# Static with glibc, which resolves names by /etc/hosts and DNS without further libraries since its version 2.34.
# A program with the feature `kafka` links OpenSSL, and needs another image: see the rustdoc of `Kafka`.
RUN cargo rustc --locked --profile dist -p order-cluster --bin order-cluster -- \
        -C target-feature=+crt-static -C strip=symbols \
    && mkdir /data
# Of Debian, the image has glibc, the runtime of GCC and the root certificates.
RUN cargo xtask notices order-cluster /licenses \
    && cd /usr/share \
    && cp -RL --parents common-licenses doc/libc6/copyright doc/libgcc-s1/copyright doc/ca-certificates/copyright /licenses

FROM scratch
COPY --from=build /licenses /licenses
# For servers and issuers of tokens that are reached by TLS.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /src/target/dist/order-cluster /usr/local/bin/
# A new volume gets the owner of its directory.
COPY --from=build --chown=10001:10001 /data /data
COPY --from=build --chown=10001:10001 /data /backups
USER 10001:10001
ENV BIND=0.0.0.0 DATA_DIR=/data PATH=/usr/local/bin
VOLUME /data
EXPOSE 5001
ENTRYPOINT ["/usr/local/bin/order-cluster"]
