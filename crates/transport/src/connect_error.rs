use crate::LinkState;

/// Why an attempt to connect to a peer failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ConnectError {
    /// One node rejected the other, for this reason.
    Rejected(String),
    /// The peer is shutting down.
    ShuttingDown,
    /// The connection was refused, or the stream failed.
    Failed,
    TimedOut,
}

impl ConnectError {
    /// The state of a link in `state` after this error. Only a node that was connected before can be crashed
    /// or unresponsive.
    pub(crate) fn next_state(&self, state: &LinkState) -> LinkState {
        match (self, state) {
            (Self::Rejected(why), _) => LinkState::Rejected(why.clone()),
            (Self::ShuttingDown, _) | (_, LinkState::ShutDown) => LinkState::ShutDown,
            (_, LinkState::Connecting | LinkState::Rejected(_)) => LinkState::Connecting,
            (Self::Failed, _) | (Self::TimedOut, LinkState::Crashed) => LinkState::Crashed,
            (Self::TimedOut, LinkState::Up(_) | LinkState::Unresponsive) => LinkState::Unresponsive,
        }
    }
}

#[cfg(test)]
mod tests {
    use catga_vocabulary::NodeName;

    use super::*;
    use crate::{Peer, StoreId};

    #[test]
    fn only_a_node_that_was_connected_can_be_crashed_or_unresponsive() {
        let up = LinkState::Up(Peer { name: NodeName::new("n2"), id: 2, store: StoreId(2) });
        let failed = ConnectError::Failed;
        let timed_out = ConnectError::TimedOut;
        assert_eq!(failed.next_state(&up), LinkState::Crashed);
        assert_eq!(timed_out.next_state(&up), LinkState::Unresponsive);
        assert_eq!(failed.next_state(&LinkState::Unresponsive), LinkState::Crashed);
        assert_eq!(timed_out.next_state(&LinkState::Crashed), LinkState::Crashed);
        let rejected = LinkState::Rejected("no".to_owned());
        for before in [LinkState::Connecting, rejected.clone()] {
            assert_eq!(failed.next_state(&before), LinkState::Connecting);
            assert_eq!(timed_out.next_state(&before), LinkState::Connecting);
        }
        assert_eq!(failed.next_state(&LinkState::ShutDown), LinkState::ShutDown);
        let error = ConnectError::Rejected("no".to_owned());
        assert_eq!(error.next_state(&LinkState::ShutDown), rejected);
    }
}
