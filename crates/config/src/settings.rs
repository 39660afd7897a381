//! The declarations of all settings of the framework.
//!
//! A line has the name, the type and the [kind](crate::kind) of a setting, and its sentence for the manual. Its path and
//! its variable follow from its section. A name in brackets is an inner section.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use crate::LimitSettings;
use crate::kind::{
    JournalKind, alternatives, bind, bytes, connection, count, journal, links, list, location,
    number, number_or_age, path, port, positive, positive_time, secret, shared_secret, switch,
    text, time, trace_url, unchecked,
};
use crate::typed_section::sections;

/// All settings, with none set. A setting or a section of it can [read](Settings::read) variables.
///
/// ```
/// use catga_config::SETTINGS;
///
/// let http = SETTINGS.http.read(&catga_host::Environment::from_iter([("PORT", "80")]));
/// assert_eq!((http.port.get()?, http.port.built_in()), (Some(80), 5001));
/// # Ok::<(), catga_host::VariableError>(())
/// ```
pub static SETTINGS: LazyLock<Settings> = LazyLock::new(|| Settings::declare(""));

sections! {
    Settings {
        app: String = text().variable("Catga__App").default("catga"), "The name of the application on its servers. Required there, unless the program or the launcher names it";
        [node]: NodeSettings;
        [storage]: StorageSettings;
        [cluster]: ClusterSettings;
        [journal]: JournalSettings;
        [nats]: NatsSettings;
        [redis]: RedisSettings;
        [postgres]: PostgresSettings;
        [mongo]: MongoSettings;
        [http]: HttpSettings;
        [dashboard]: DashboardSettings;
        [traces]: TraceSettings;
        [backup]: BackupSettings;
        [limits]: LimitSettings;
    }
    NodeSettings {
        name: String = text().variable("NODE_ID"), "The name of the node";
        data_dir: PathBuf = path().variable("DATA_DIR"), "The data directory of the node";
        durability_min: String = text().variable("DURABILITY_MIN").default("power-loss"), "What a commit must survive: `nothing`, `process-end`, `minority`, `power-loss` or `failover`";
        engine_version_max: u32 = count().variable("ENGINE_VERSION_MAX"), "The newest engine version to activate";
    }
    StorageSettings {
        checkpoint_bytes: usize = bytes().default("8MiB"), "The applied log before the next checkpoint";
        checkpoint_interval: Duration = time().default("1s"), "The time before the next checkpoint";
        log_kept_bytes: usize = bytes().default("64MiB"), "The Raft log that a trim leaves for lagging followers";
        segment_bytes: usize = bytes().default("16MiB"), "The length of a segment of the Raft log";
        archive: PathBuf = location().never_blank(), "Where segments of the history are copied before their compaction";
    }
    ClusterSettings {
        members: Vec<String> = list().variable("CLUSTER_MEMBERS"), "The first members of a Raft cluster";
        id: String = text().variable("CLUSTER_ID").default("catga"), "The id of the cluster";
        address: String = text().variable("CLUSTER_ADDRESS"), "Where peers reach this node, also on PostgreSQL";
        secret: String = shared_secret().variable("CLUSTER_SECRET"), "The secret that authenticates peers";
        tls_ca: PathBuf = path().variable("CLUSTER_TLS_CA").never_blank(), "The CAs for TLS between peers";
        tls_cert: PathBuf = path().variable("CLUSTER_TLS_CERT").never_blank(), "The certificate of this node";
        tls_key: PathBuf = path().variable("CLUSTER_TLS_KEY").never_blank(), "The key of that certificate";
        election_timeout: Duration = time().default("500ms"), "An election begins after three to four times this without a heartbeat";
        heartbeat_interval: Duration = time().default("100ms"), "The time between two heartbeats of the leader";
        keepalive_timeout: Duration = time(), "The silence after which a peer counts as down, from 100 ms to three election timeouts; two election timeouts unless it is set";
        founding_wait: Duration = time().default("5m"), "The wait for the other members of a new cluster";
    }
    JournalSettings {
        r#in: JournalKind = journal().variable("Journal__In"), "The store: `jetstream`, `redis`, `postgres` or `mongodb`";
        cut_log: bool = switch().default("false"), "Whether the leader removes old records from the store";
        checkpoint_in_database: bool = switch().default("false"), "Whether PostgreSQL keeps a checkpoint, and the leader removes the records that it covers";
        saga_id_salt: u64 = number(0, i64::MAX as u64), "The salt of `saga.id` for new sagas, in place of the journal's secret; 0 for none";
    }
    NatsSettings {
        url: String = connection().variable("Nats__Url").default("nats://localhost:4222"), "The NATS servers";
        user: String = text().variable("Nats__User"), "The user that logs in";
        password: String = secret().variable("Nats__Password"), "The password of that user";
        token: String = secret().variable("Nats__Token"), "A token in place of a user";
        credentials: PathBuf = path().variable("Nats__Credentials"), "A file of credentials in place of a user";
        tls_ca: PathBuf = path().variable("Nats__TlsCa").never_blank(), "The CAs for TLS to the servers";
        tls_cert: PathBuf = path().variable("Nats__TlsCert").never_blank(), "The client certificate";
        tls_key: PathBuf = path().variable("Nats__TlsKey").never_blank(), "The key of that certificate";
        replicas: usize = positive().variable("Nats__Replicas"), "The replicas of a new stream";
        max_bytes: u64 = number(1 << 20, i64::MAX as u64).variable("Nats__MaxBytes"), "The most bytes of a new stream";
        monitor: Vec<String> = list().variable("Nats__Monitor"), "The URLs of the monitoring ports";
    }
    RedisSettings {
        connection: String = connection().variable("Redis__Connection").default("localhost:6379"), "The Redis server";
    }
    PostgresSettings {
        connection: String = connection().variable("Postgres__Connection"), "The PostgreSQL database";
    }
    MongoSettings {
        connection: String = connection().variable("Mongo__Connection").default("mongodb://localhost:27017"), "The replica set of MongoDB";
    }
    HttpSettings {
        port: u16 = port().default("5001"), "The port on which the node listens";
        bind: IpAddr = bind().default("localhost"), "The address on which the node listens";
        public: bool = switch().variable("HTTP_PUBLIC").default("false"), "Whether a server without callers may listen beyond this machine";
        admin_token: String = secret().variable("ADMIN_TOKEN"), "The token of operators";
        cors_origins: Vec<String> = list().variable("CORS_ORIGINS"), "The origins of web pages that may call";
        trusted_proxies: Vec<String> = list().variable("TRUSTED_PROXIES"), "The proxies whose `X-Forwarded-For` counts";
        connections_max: usize = positive().default("4096"), "The most open connections of clients";
        multiplexed_max: usize = positive().default("4096"), "The most requests over HTTP/2 beyond one for each connection";
        streams_max: usize = positive().default("1000"), "The most open live queries, live events and long polls";
        streams_per_caller: usize = positive().default("16"), "The most of these streams for one caller";
        streams_per_address: usize = positive(), "The most of these streams for one address without a caller";
        header_wait: Duration = positive_time().default("10s"), "How long the head of a request may take to arrive";
        body_wait: Duration = positive_time().default("30s"), "How long the body of a request may take to arrive";
        answer_wait: Duration = positive_time().default("30s"), "How long a client may read nothing of its response";
        // Load balancers close idle connections after 60 s (nginx, AWS), and must be the first to close.
        idle_timeout: Duration = time().variable("HTTP_IDLE_TIMEOUT").default("75s"), "How long a connection may be idle";
        grace: Duration = time().variable("DRAIN_WAIT").default("500ms"), "How long a draining server still serves";
        dashboard: bool = switch().default("true"), "Whether a server with operator routes serves the dashboard";
        tls_cert: PathBuf = path().never_blank(), "The certificate for HTTPS";
        tls_key: PathBuf = path().never_blank(), "The key of that certificate";
        tls_client_ca: PathBuf = path().never_blank(), "The CAs of clients, for a program with `Certificates`";
        [tokens]: TokenSettings;
        [api_keys]: ApiKeySettings;
        [rate]: RateSettings;
        [failed_authentications]: RateSettings;
    }
    TokenSettings {
        issuer: String = alternatives().never_blank(), "The issuer of the tokens that the server accepts, in each of its spellings";
        audience: String = alternatives().never_blank(), "The audiences, of which a token must have one";
        audience_claim: String = alternatives().never_blank(), "The claims with the audience, in place of `aud`";
        id_claim: String = alternatives().never_blank(), "The claims with the id of the caller, in place of `sub`; the first that a token has counts";
        required_claims: String = alternatives().never_blank(), "Values that a token must have, each as `CLAIM=VALUE`";
        types: String = alternatives().never_blank(), "The only types (`typ`) of tokens that are accepted, such as `at+jwt`";
        keys_url: String = text().never_blank(), "The URL of the issuer's keys, in place of discovery";
        keys_file: PathBuf = path().never_blank(), "A file with the issuer's keys, in place of discovery";
        issuer_ca: PathBuf = path().never_blank(), "The CAs of the issuer's HTTPS";
        allow_plain_http: bool = switch().default("false"), "Whether the issuer's keys may come by `http` from another machine";
        proof_checked_by_gateway: bool = switch().default("false"), "Whether to accept tokens that are bound to a key (`cnf`), since a gateway checks their proofs";
        tenant_claim: String = text().never_blank(), "The claim with the tenant";
        only_grant_claims: Vec<String> = list().never_blank(), "The claims with grants";
        prefix: String = text(), "The prefix of the ids of these callers";
    }
    ApiKeySettings {
        file: PathBuf = path().never_blank(), "The file of API keys";
        prefix: String = text(), "The prefix of the ids of these callers";
    }
    RateSettings {
        per_second: u32 = positive(), "The requests in a second";
        per_minute: u32 = positive(), "The requests in a minute, in place of `per_second`";
        burst: u32 = positive(), "The requests that may arrive at once";
    }
    DashboardSettings {
        trace_url: String = trace_url(), "Where the dashboard links to a trace, with `{trace}` for its id";
        links: BTreeMap<String, String> = links(), "The dashboards of other applications, each as `NAME=URL`";
    }
    TraceSettings {
        endpoint: String = unchecked().variable("OTEL_EXPORTER_OTLP_ENDPOINT"), "The collector of traces";
        service_name: String = unchecked().variable("OTEL_SERVICE_NAME"), "The name of the service there";
        sampler: String = unchecked().variable("OTEL_TRACES_SAMPLER").default("parentbased_always_on"), "What is traced";
        sampler_arg: String = unchecked().variable("OTEL_TRACES_SAMPLER_ARG"), "The ratio of `traceidratio`";
    }
    BackupSettings {
        dir: PathBuf = location().variable("BACKUP_DIR"), "Where backups go";
        every: Duration = positive_time().variable("BACKUP_EVERY"), "How often the leader makes a backup";
        keep: NonZeroUsize = number_or_age().variable("BACKUP_KEEP"), "How many backups are kept, or for how long, such as `30d`";
        found_anyway: bool = switch().variable("BACKUP_FOUND_ANYWAY").default("false"), "Whether a journal serves although it does not continue the backups; counts for one start";
    }
}
