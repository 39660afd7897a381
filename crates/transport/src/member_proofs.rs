//! Recognizes the members, which may authenticate with the [local secret](crate::LocalSecret) instead of a configured
//! one.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::Peer;

/// Looks a peer up in the membership that this node knows.
pub type IsMember = Arc<dyn Fn(&Peer) -> bool + Send + Sync>;

/// Recognizes the members, so that a secret can be configured on one after the other. Clones share the membership.
#[derive(Clone, Default)]
pub struct MemberProofs(Arc<Mutex<Option<IsMember>>>);

impl MemberProofs {
    /// Sets how members are recognized.
    pub fn set_membership(&self, is_member: IsMember) {
        *self.0.lock() = Some(is_member);
    }

    pub(crate) fn is_member(&self, peer: &Peer) -> bool {
        let is_member = self.0.lock().clone();
        is_member.is_some_and(|is_member| is_member(peer))
    }
}

catga_host::debug_fields!(MemberProofs { .. });
