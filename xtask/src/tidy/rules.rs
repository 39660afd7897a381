//! The forbidden dependencies between crates, with reasons.

/// Dependencies that some crates must not have.
#[derive(Debug)]
pub(super) struct Rule {
    /// The crates that the rule applies to.
    pub(super) of: Patterns,
    /// Their forbidden dependencies. Dev dependencies are not restricted.
    pub(super) never: &'static [Patterns],
    pub(super) why: &'static str,
}

/// Names of packages, not the keys of dependencies. A trailing `*` matches any ending, a leading `!` excludes crates,
/// and a pattern with `/` matches the crates of a directory.
pub(super) type Patterns = &'static [&'static str];

const ADAPTERS: Patterns = &[
    "catga-postgres",
    "catga-mongodb",
    "catga-nats-adapter",
    "catga-redis-adapter",
    "catga-rabbitmq",
    "catga-kafka",
    "catga-s3",
    "catga-sqlite",
];
const CLIENTS: Patterns = &[
    "async-nats",
    "etcd-client",
    "fred",
    "lapin",
    "mongodb",
    "object_store",
    "postgres",
    "rdkafka",
    "redis",
    "reqwest",
    "rusqlite",
    "sqlx*",
    "tokio-postgres",
    "tonic",
];
/// JSON is not among them, since SQL carries the lists and objects of tables in it.
const FORMATS: Patterns = &[
    "bincode",
    "bson",
    "ciborium",
    "flexbuffers",
    "postcard",
    "prost",
    "rkyv",
    "rmp*",
    "ron",
    "serde_yaml",
    "simd-json",
    "sonic-rs",
    "toml",
];
const INPUT_OUTPUT: Patterns =
    &["async-std", "axum*", "hyper*", "mio", "quinn", "rustix", "smol", "socket2", "tokio*"];
const CLOCKS_AND_RANDOMNESS: Patterns =
    &["chrono", "fastrand", "getrandom", "jiff", "nanorand", "oorandom", "quanta", "rand*", "time"];

/// All forbidden dependencies.
pub(super) const RULES: &[Rule] = &[
    Rule {
        of: &["catga-vocabulary"],
        never: &[&["catga*"], INPUT_OUTPUT, FORMATS, CLIENTS],
        why: "the core types must not depend on a runtime",
    },
    Rule {
        of: &["catga-engine"],
        never: &[&["catga*", "!catga-vocabulary"], INPUT_OUTPUT, CLOCKS_AND_RANDOMNESS, CLIENTS],
        why: "the state machine must be deterministic: no I/O, clocks or randomness",
    },
    Rule {
        of: &["catga-virtual-host"],
        never: &[&["catga*", "!catga-vocabulary", "!catga-host"], CLIENTS],
        why: "the tests of logs and journals use it, and must not wait for a build of the runtime",
    },
    Rule {
        of: &["catga-journal", "catga-tape", "catga-broker", "catga-calls"],
        never: &[&["catga", "catga-runtime", "catga-raft", "catga-http"], ADAPTERS, CLIENTS],
        why: "it defines interfaces, not clients",
    },
    Rule {
        of: &["catga-runtime"],
        never: &[&["catga", "catga-raft", "catga-http"], ADAPTERS, CLIENTS],
        why: "it knows backends only as a trait; the facade connects them",
    },
    Rule {
        of: &["catga-transport"],
        never: &[&["catga*", "!catga-vocabulary", "!catga-host", "!catga-journal"], CLIENTS],
        why: "it carries bytes between nodes, for any log",
    },
    Rule {
        of: &["catga-raft"],
        never: &[&["catga", "catga-http", "catga-dashboard"], ADAPTERS, CLIENTS],
        why: "it replicates bytes and knows no messages",
    },
    Rule {
        of: &["catga-http"],
        never: &[&["catga", "catga-raft", "catga-transport"]],
        why: "it passes peer connections on without interpreting them",
    },
    Rule {
        of: ADAPTERS,
        never: &[&["catga", "catga-runtime", "catga-raft"], ADAPTERS],
        why: "backends are independent of each other and of the runtime",
    },
    Rule {
        of: &["catga-config"],
        never: &[&["catga*", "!catga-host"], CLIENTS],
        why: "it declares and parses settings; each component applies its section",
    },
    Rule {
        of: &["catga-telemetry"],
        never: &[&["catga*", "!catga-client", "!catga-vocabulary", "!catga-host"]],
        why: "it takes finished spans; the runtime and the server make them",
    },
    Rule {
        of: &["catga-client"],
        never: &[&["catga*", "!catga-host"], CLIENTS],
        why: "it sends requests for any other crate",
    },
    Rule {
        of: &["catga-operator-api"],
        never: &[&["catga*", "!catga-vocabulary"], INPUT_OUTPUT, CLIENTS],
        why: "it has only data, which the server writes and the command line reads",
    },
    Rule {
        of: &["catga-monitor"],
        never: &[&["catga", "catga-raft", "catga-http"], ADAPTERS, CLIENTS],
        why: "it observes any node; the server shows what it has found",
    },
    Rule {
        of: &["catga-dashboard"],
        never: &[&["*"]],
        why: "it holds only the built files of the page, which uses the operator routes",
    },
    Rule {
        of: &["*", "!catga-fuzz"],
        never: &[&["catga-fuzz", "bolero*"]],
        why: "it is for tests only",
    },
    Rule {
        of: &["examples/*"],
        never: &[&[
            "catga-*",
            "!catga-testkit",
            "!catga-cli",
            "!catga-fleet",
            "!catga-crash-test",
            "!catga-servers",
        ]],
        why: "services depend on `catga` only",
    },
    Rule {
        of: &["catga-fleet"],
        never: &[&["catga-crash-test", "order-cluster"]],
        why: "it starts any program, and knows no service",
    },
    Rule {
        of: &["*", "!catga-raft"],
        never: &[&["openraft*"]],
        why: "only catga-raft may depend on it, so that it can be replaced",
    },
];
