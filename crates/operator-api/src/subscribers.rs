//! The replies of `/cluster/subscribers`.

use serde::{Deserialize, Serialize};

/// The subscribers and bridges of a node, and those without an owner.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSubscribers))]
pub struct Subscribers {
    /// Those of this node come first.
    pub items: Vec<Subscriber>,
    /// The name of this node.
    pub node: String,
}

/// A subscriber or a bridge. Its numbers are null unless this node delivers its events.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSubscriber))]
#[serde(rename_all = "camelCase")]
pub struct Subscriber {
    /// Its name.
    pub name: String,
    /// `cluster` if one node delivers its events, or `node` if each does.
    pub each: String,
    /// `running`, `retrying`, `paused`, `paused-by-operator`, `idle`, or `ownerless` if no node has it.
    pub state: String,
    /// The effects after its cursor.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub behind: Option<u64>,
    /// The seconds for which its oldest event or row has waited; null if none waits, or if that is unknown.
    pub backlog_age_s: Option<u64>,
    /// The events that it could not process.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub dead_letters: Option<usize>,
    /// The events that wait behind dead letters.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub waiting: Option<usize>,
    /// The events that have failed, and are retried while other streams go on.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub deferred: Option<usize>,
    /// The last error. A viewer does not get it.
    pub error: Option<String>,
    /// The event at which it is paused on this node. A viewer does not get it.
    pub paused_at: Option<String>,
}

/// What a viewer gets of [`Subscribers`].
#[derive(Debug, Serialize)]
pub struct ViewerSubscribers {
    items: Vec<ViewerSubscriber>,
    node: String,
}

impl From<Subscribers> for ViewerSubscribers {
    fn from(Subscribers { items, node }: Subscribers) -> Self {
        Self { items: items.into_iter().map(ViewerSubscriber::from).collect(), node }
    }
}

/// What a viewer gets of a [`Subscriber`]. A new field of that stays hidden until it is added here.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ViewerSubscriber {
    name: String,
    each: String,
    state: String,
    behind: Option<u64>,
    backlog_age_s: Option<u64>,
    dead_letters: Option<usize>,
    waiting: Option<usize>,
    deferred: Option<usize>,
}

impl From<Subscriber> for ViewerSubscriber {
    fn from(subscriber: Subscriber) -> Self {
        let Subscriber {
            name,
            each,
            state,
            behind,
            backlog_age_s,
            dead_letters,
            waiting,
            deferred,
            ..
        } = subscriber;
        Self { name, each, state, behind, backlog_age_s, dead_letters, waiting, deferred }
    }
}
