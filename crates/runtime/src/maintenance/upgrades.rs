//! Activates newer engine versions in the journal.
//!
//! The engine version fixes the rules by which all nodes decide the entries of the log, and the formats that they
//! write. A build *supports* all versions up to some number, and the journal has one *active* version. An effect with
//! the directive `RaiseEngine` activates a newer version. That cannot be undone: a build that does not support the
//! active version cannot open the data. When it is safe to activate a version therefore depends on the kind of journal:
//!
//! | journal | the version is activated | module |
//! |---|---|---|
//! | that of a cluster | by the leader, as soon as all members support it | [`engine_upgrade`] |
//! | that of a single node | after a day, which leaves time for a rollback | [`single_node_upgrade`] |
//!
//! The oldest version that this build writes needs neither task: a node raises the journal to it before it uses its
//! session, in `command::ids`.
//!
//! The task of [`engine_upgrade`] also closes the *session* of a node that is no longer a member: the state that the
//! engine keeps to recognize that node's repeated effects. The versions are listed at [`catga_engine::ENGINE_VERSION`].

pub(crate) mod engine_upgrade;
pub(crate) mod single_node_upgrade;
