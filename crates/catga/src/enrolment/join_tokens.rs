use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::aggregate::{JoinTokenAggregate, JoinTokenCreated, JoinTokenRedeemed};
use super::{Base64, EnrolmentError};
use crate::{EventMeta, projection};

/// How long an expired token is kept, so that it is reported as expired rather than unknown: a week.
const RETENTION_MS: u64 = 7 * 24 * 3600 * 1000;

/// The projection of valid and recently expired tokens. With it, nodes reject invalid requests without writing
/// to the journal.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct JoinTokens(BTreeMap<Base64<32>, JoinTokenAggregate>);

#[projection(name = "catga.join-tokens", version = 1, crate = "crate")]
impl JoinTokens {
    fn created(&mut self, event: &JoinTokenCreated, meta: &EventMeta) {
        let is_kept = |token: &JoinTokenAggregate| {
            token.status().expires_at.as_millis().saturating_add(RETENTION_MS) > meta.at.as_millis()
        };
        self.0.retain(|_, token| is_kept(token));
        self.0.insert(event.token, JoinTokenAggregate::created(event));
    }

    fn redeemed(&mut self, event: &JoinTokenRedeemed) {
        if let Some(token) = self.0.get_mut(&event.token) {
            token.redeemed(event);
        }
    }
}

impl JoinTokens {
    pub(super) fn find(&self, token: &Base64<32>) -> Result<&JoinTokenAggregate, EnrolmentError> {
        self.0.get(token).ok_or(EnrolmentError::Unknown)
    }
}
