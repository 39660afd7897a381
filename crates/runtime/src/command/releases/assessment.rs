//! Decides from the members' releases which schemas a node blocks, and which members may lead in its place.
//!
//! Suppose that this node writes `order.placed` version 3, and the voter `b` reads only version 2. If `b` handles at
//! least one of this node's commands, `b` is a *stand-in*, and this node *blocks* version 3: it records no such
//! events. Without a stand-in nothing is blocked, since no node could do the work in place of this one.
//!
//! A schema is *registered* once the journal has a record that its events may exist. A node that cannot read a
//! registered schema is *outdated*.

use std::time::Duration;

use catga_vocabulary::NodeName;

use super::schema::{Release, Schema};

/// A member that has reported its release.
#[derive(Debug)]
pub(super) struct SurveyedPeer {
    pub(super) name: NodeName,
    /// True for a voter, unless it is out of service because it cannot write a table.
    pub(super) can_lead: bool,
    pub(super) release: Release,
}

/// What a node must do about the releases of the other members.
#[derive(Debug, Default)]
pub(super) struct Assessment {
    /// The schemas that this node must not write.
    pub(super) blocked: Vec<BlockedSchema>,
    /// The members that may lead and run commands in place of this node. If there is none, this node can go on leading.
    pub(super) stand_ins: Vec<SurveyedPeer>,
    /// Why the leadership could not be transferred. Set once the transfers to every stand-in have been failing for some
    /// time.
    pub(super) failed_transfer: Option<String>,
    /// When the members were asked.
    pub(super) asked_at: Duration,
}

/// A schema that is blocked, and the member that is the reason.
#[derive(Debug)]
pub(super) struct BlockedSchema {
    pub(super) schema: Schema,
    /// One of the members that cannot read the schema.
    pub(super) unreadable_by: NodeName,
}

impl Assessment {
    /// Assesses `peers` for the node that runs the release `own`. `registered` has the schemas with a registration.
    ///
    /// The caller fills in `failed_transfer` and `asked_at`.
    pub(super) fn of(own: &Release, registered: &[Schema], mut peers: Vec<SurveyedPeer>) -> Self {
        // An outdated peer already cannot read the journal, so blocking events would not help it.
        peers.retain(|peer| !is_outdated(&peer.release, registered));
        let mut blocked = unreadable_schemas(own, registered, &peers);

        // A release is ahead if it has an unregistered schema that a peer or this node cannot read. A node with such a
        // release must not be a stand-in: otherwise two nodes could pass the leadership back and forth.
        let is_ahead = |release: &Release| {
            let is_unreadable_here =
                |schema: &Schema| !schema.is_among(registered) && own.misses(schema).is_some();
            !unreadable_schemas(release, registered, &peers).is_empty()
                || release.schemas.iter().any(is_unreadable_here)
        };
        let can_stand_in = |release: &Release| {
            // If this node is outdated, any peer that is not outdated is a better leader.
            is_outdated(own, registered)
                || (!blocked.is_empty() && release.stands_in_for(own) && !is_ahead(release))
        };
        // `can_stand_in` borrows `peers`, so all are judged before any is moved.
        let is_stand_in: Vec<bool> =
            peers.iter().map(|peer| peer.can_lead && can_stand_in(&peer.release)).collect();
        let judged = peers.into_iter().zip(is_stand_in);
        let stand_ins: Vec<_> =
            judged.filter_map(|(peer, is_stand_in)| is_stand_in.then_some(peer)).collect();

        if stand_ins.is_empty() {
            blocked.clear();
        }
        Self { blocked, stand_ins, failed_transfer: None, asked_at: Duration::ZERO }
    }

    /// Says why `schema` is blocked; `None` if this node may write it.
    pub(super) fn blocked(&self, schema: &Schema) -> Option<&BlockedSchema> {
        self.blocked.iter().find(|blocked| blocked.schema == *schema)
    }
}

impl BlockedSchema {
    /// Names the first of `peers` that cannot read `schema`; `None` if there is no such peer.
    fn of(schema: &Schema, peers: &[SurveyedPeer]) -> Option<Self> {
        let peer = peers.iter().find(|peer| peer.release.misses(schema).is_some())?;
        Some(Self { schema: schema.clone(), unreadable_by: peer.name.clone() })
    }
}

/// True if `release` cannot read one of the `registered` schemas.
fn is_outdated(release: &Release, registered: &[Schema]) -> bool {
    registered.iter().any(|schema| release.misses(schema).is_some())
}

/// The schemas of `release` that have no registration, and that one of `peers` cannot read. Only changed schemas count:
/// those with a version above 1 or a past schema.
fn unreadable_schemas(
    release: &Release,
    registered: &[Schema],
    peers: &[SurveyedPeer],
) -> Vec<BlockedSchema> {
    let unregistered =
        release.schemas.iter().filter(|schema| schema.is_changed() && !schema.is_among(registered));
    unregistered.filter_map(|schema| BlockedSchema::of(schema, peers)).collect()
}
