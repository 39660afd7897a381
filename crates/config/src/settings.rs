//! The settings of the framework. `docs/reference/configuration.md` describes each.

use crate::kind::ValueKind::{
    self, Bytes, Connection, IpAddress, List, Number, Path, Secret, Text, Time, Unchecked,
};

pub(crate) struct Setting {
    pub(crate) path: &'static str,
    /// The variable under which its component reads it.
    pub(crate) variable: &'static str,
    pub(crate) kind: ValueKind,
    /// The default value, for listings. Empty if there is none, or if it depends on other settings.
    pub(crate) default: &'static str,
    /// True if a blank value is an error, because the setting protects the server.
    pub(crate) is_protection: bool,
}

const fn row(
    path: &'static str,
    variable: &'static str,
    kind: ValueKind,
    default: &'static str,
) -> Setting {
    Setting { path, variable, kind, default, is_protection: false }
}

const fn protection(path: &'static str, variable: &'static str, kind: ValueKind) -> Setting {
    Setting { path, variable, kind, default: "", is_protection: true }
}

const COUNT: ValueKind = Number(0, i32::MAX as u64);
const POSITIVE: ValueKind = Number(1, i32::MAX as u64);

pub(crate) const SETTINGS: &[Setting] = &[
    row("app", "Catga__App", Text, "catga"),
    row("node.name", "NODE_ID", Text, ""),
    row("node.data_dir", "DATA_DIR", Path, ""),
    row("node.engine_version_max", "ENGINE_VERSION_MAX", COUNT, ""),
    row("storage.checkpoint_bytes", "CATGA__STORAGE__CHECKPOINT_BYTES", Bytes, "32MiB"),
    row("storage.checkpoint_interval", "CATGA__STORAGE__CHECKPOINT_INTERVAL", Time, "1s"),
    row("storage.log_kept_bytes", "CATGA__STORAGE__LOG_KEPT_BYTES", Bytes, "64MiB"),
    row("storage.segment_bytes", "CATGA__STORAGE__SEGMENT_BYTES", Bytes, "16MiB"),
    protection("storage.archive", "CATGA__STORAGE__ARCHIVE", Path),
    row("cluster.members", "CLUSTER_MEMBERS", List, ""),
    row("cluster.id", "CLUSTER_ID", Text, "catga"),
    row("cluster.address", "CLUSTER_ADDRESS", Text, ""),
    row("cluster.secret", "CLUSTER_SECRET", Secret, ""),
    protection("cluster.tls_ca", "CLUSTER_TLS_CA", Path),
    protection("cluster.tls_cert", "CLUSTER_TLS_CERT", Path),
    protection("cluster.tls_key", "CLUSTER_TLS_KEY", Path),
    row("cluster.election_timeout", "CATGA__CLUSTER__ELECTION_TIMEOUT", Time, "500ms"),
    row("cluster.heartbeat_interval", "CATGA__CLUSTER__HEARTBEAT_INTERVAL", Time, "100ms"),
    row("cluster.founding_wait", "CATGA__CLUSTER__FOUNDING_WAIT", Time, "5m"),
    row("journal.in", "Journal__In", Text, ""),
    row("nats.url", "Nats__Url", Connection, ""),
    row("nats.user", "Nats__User", Text, ""),
    row("nats.password", "Nats__Password", Secret, ""),
    row("nats.token", "Nats__Token", Secret, ""),
    row("nats.credentials", "Nats__Credentials", Path, ""),
    protection("nats.tls_ca", "Nats__TlsCa", Path),
    protection("nats.tls_cert", "Nats__TlsCert", Path),
    protection("nats.tls_key", "Nats__TlsKey", Path),
    row("nats.replicas", "Nats__Replicas", POSITIVE, ""),
    row("nats.max_bytes", "Nats__MaxBytes", Number(1 << 20, i64::MAX as u64), ""),
    row("nats.monitor", "Nats__Monitor", List, ""),
    row("redis.connection", "Redis__Connection", Connection, ""),
    row("postgres.connection", "Postgres__Connection", Connection, ""),
    row("http.port", "PORT", Number(0, 65_535), "5001"),
    row("http.bind", "BIND", IpAddress, "localhost"),
    row("http.admin_token", "ADMIN_TOKEN", Secret, ""),
    row("http.cors_origins", "CORS_ORIGINS", List, ""),
    row("http.trusted_proxies", "TRUSTED_PROXIES", List, ""),
    row("http.connections_max", "CATGA__HTTP__CONNECTIONS_MAX", POSITIVE, "4096"),
    row("http.header_wait", "CATGA__HTTP__HEADER_WAIT", Time, "10s"),
    row("http.body_wait", "CATGA__HTTP__BODY_WAIT", Time, "30s"),
    row("http.answer_wait", "CATGA__HTTP__ANSWER_WAIT", Time, "30s"),
    row("http.idle_timeout", "HTTP_IDLE_TIMEOUT", Time, "75s"),
    row("http.grace", "DRAIN_WAIT", Time, "500ms"),
    protection("http.tls_cert", "CATGA__HTTP__TLS_CERT", Path),
    protection("http.tls_key", "CATGA__HTTP__TLS_KEY", Path),
    protection("http.tls_client_ca", "CATGA__HTTP__TLS_CLIENT_CA", Path),
    protection("http.tokens.issuer", "CATGA__HTTP__TOKENS__ISSUER", Text),
    protection("http.tokens.audience", "CATGA__HTTP__TOKENS__AUDIENCE", Text),
    protection("http.tokens.audience_claim", "CATGA__HTTP__TOKENS__AUDIENCE_CLAIM", Text),
    protection("http.tokens.keys_url", "CATGA__HTTP__TOKENS__KEYS_URL", Text),
    protection("http.tokens.keys_file", "CATGA__HTTP__TOKENS__KEYS_FILE", Path),
    protection("http.tokens.issuer_ca", "CATGA__HTTP__TOKENS__ISSUER_CA", Path),
    protection("http.tokens.tenant_claim", "CATGA__HTTP__TOKENS__TENANT_CLAIM", Text),
    row("http.tokens.grant_claims", "CATGA__HTTP__TOKENS__GRANT_CLAIMS", List, ""),
    row("http.tokens.prefix", "CATGA__HTTP__TOKENS__PREFIX", Text, ""),
    protection("http.api_keys.file", "CATGA__HTTP__API_KEYS__FILE", Path),
    row("http.api_keys.prefix", "CATGA__HTTP__API_KEYS__PREFIX", Text, ""),
    row("http.rate.per_second", "CATGA__HTTP__RATE__PER_SECOND", POSITIVE, ""),
    row("http.rate.per_minute", "CATGA__HTTP__RATE__PER_MINUTE", POSITIVE, ""),
    row("http.rate.burst", "CATGA__HTTP__RATE__BURST", POSITIVE, ""),
    row(
        "http.failed_authentications.per_second",
        "CATGA__HTTP__FAILED_AUTHENTICATIONS__PER_SECOND",
        POSITIVE,
        "",
    ),
    row(
        "http.failed_authentications.per_minute",
        "CATGA__HTTP__FAILED_AUTHENTICATIONS__PER_MINUTE",
        POSITIVE,
        "",
    ),
    row(
        "http.failed_authentications.burst",
        "CATGA__HTTP__FAILED_AUTHENTICATIONS__BURST",
        POSITIVE,
        "",
    ),
    row("traces.endpoint", "OTEL_EXPORTER_OTLP_ENDPOINT", Unchecked, ""),
    row("traces.service_name", "OTEL_SERVICE_NAME", Unchecked, ""),
    row("traces.sampler", "OTEL_TRACES_SAMPLER", Unchecked, "parentbased_always_on"),
    row("traces.sampler_arg", "OTEL_TRACES_SAMPLER_ARG", Unchecked, ""),
    row("backup.dir", "BACKUP_DIR", Path, ""),
    row("backup.keep", "BACKUP_KEEP", POSITIVE, ""),
    row("limits.command_bytes", "CATGA__LIMITS__COMMAND_BYTES", Bytes, "1MiB"),
    row("limits.answer_bytes", "CATGA__LIMITS__ANSWER_BYTES", Bytes, "1MiB"),
    row("limits.in_flight", "CATGA__LIMITS__IN_FLIGHT", POSITIVE, "16384"),
    row("limits.queue_wait", "CATGA__LIMITS__QUEUE_WAIT", Time, "1s"),
    row("limits.free_backlog", "CATGA__LIMITS__FREE_BACKLOG", COUNT, "1024"),
    row("limits.deadline", "CATGA__LIMITS__DEADLINE", Time, "10s"),
    row("limits.visible_wait", "CATGA__LIMITS__VISIBLE_WAIT", Time, "1s"),
    row("limits.reruns", "CATGA__LIMITS__RERUNS", COUNT, "32"),
    row("limits.delivery_attempts", "CATGA__LIMITS__DELIVERY_ATTEMPTS", POSITIVE, "10"),
    row("limits.dead_letters", "CATGA__LIMITS__DEAD_LETTERS", POSITIVE, "256"),
    row("limits.parked", "CATGA__LIMITS__PARKED", POSITIVE, "4096"),
    row("limits.start_wait", "CATGA__LIMITS__START_WAIT", Time, "60s"),
    row("limits.drain_wait", "CATGA__LIMITS__DRAIN_WAIT", Time, "30s"),
    row("limits.keys", "CATGA__LIMITS__KEYS", POSITIVE, "1000000"),
    row("limits.sends", "CATGA__LIMITS__SENDS", POSITIVE, "1000000"),
    row("limits.sends_running", "CATGA__LIMITS__SENDS_RUNNING", POSITIVE, "256"),
    row("limits.sagas_running", "CATGA__LIMITS__SAGAS_RUNNING", POSITIVE, "4096"),
    row("limits.attempt_timeout", "CATGA__LIMITS__ATTEMPT_TIMEOUT", Time, "5m"),
    row("limits.stall_wait", "CATGA__LIMITS__STALL_WAIT", Time, "30s"),
    row("limits.retry_period", "CATGA__LIMITS__RETRY_PERIOD", Time, "24h"),
    row("limits.ended_sagas", "CATGA__LIMITS__ENDED_SAGAS", Time, "720h"),
];
