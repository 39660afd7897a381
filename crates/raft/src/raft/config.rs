use openraft::{Config, ConfigError, SnapshotPolicy, alias};

use crate::{Entry, Node, NodeId, Options, Rt};

openraft::declare_raft_types!(
    /// The types that openraft is instantiated with.
    ///
    /// The response to an entry is empty: openraft returns its log id alongside.
    pub TypeConfig:
        D = Entry,
        R = (),
        NodeId = NodeId,
        Node = Node,
        AsyncRuntime = Rt,
);

/// The index of an entry, with the term and id of its leader.
pub type LogId = alias::LogIdOf<TypeConfig>;

/// A vote; committed once a quorum granted it.
pub type Vote = alias::VoteOf<TypeConfig>;

/// The members of the cluster, with the log id of the entry that set them.
pub type Membership = alias::StoredMembershipOf<TypeConfig>;

/// The openraft configuration for `options`.
pub(crate) fn raft_config(options: &Options) -> Result<Config, ConfigError> {
    let millis = |time: std::time::Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let election = millis(options.election_timeout);
    Config {
        cluster_name: "catga".to_owned(),
        heartbeat_interval: millis(options.heartbeat_interval),
        election_timeout_min: election,
        election_timeout_max: election.saturating_mul(2),
        // The storage bounds the bytes of an append; this bounds the number of its entries.
        max_payload_entries: 1024,
        // A limit on progress, not on the whole transfer.
        install_snapshot_timeout: millis(options.snapshot_timeout),
        // An isolated node must not raise the term and depose the leader on its return.
        enable_pre_vote: Some(true),
        // A restarted leader would campaign without a pre-vote, and so could depose its successor.
        enable_leader_restore: Some(false),
        // A follower that has lost durable entries gets them again if the leader still has them.
        // The loss is logged; see `lost_entries`.
        allow_log_reversion: Some(true),
        // The longest delay before replication to a returning node resumes; the default is ten times this.
        backoff: Some("20ms".to_owned()),
        // Only `Log::trim` purges the log, and it makes the required snapshot first.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        ..Config::default()
    }
    .validate()
}
