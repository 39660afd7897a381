use serde::{Deserialize, Serialize};

use super::{Base64, EnrolmentError, IssueCertificate, JoinTokenStatus};
use crate::{Event, Timestamp, aggregate};

/// A join token was created.
#[derive(Event, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[event(name = "catga.join-token.created", stream = JoinTokenAggregate, key = token, crate = "crate")]
#[serde(rename_all = "camelCase")]
pub struct JoinTokenCreated {
    /// The public key of the token.
    pub token: Base64<32>,
    /// The name of the node that may use it.
    pub name: String,
    /// True if the token renews the certificate of an existing member.
    pub renews: bool,
    /// When it expires.
    pub expires_at: Timestamp,
}

/// A join token was used.
#[derive(Event, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[event(name = "catga.join-token.redeemed", stream = JoinTokenAggregate, key = token, crate = "crate")]
#[serde(rename_all = "camelCase")]
pub struct JoinTokenRedeemed {
    /// The public key of the token.
    pub token: Base64<32>,
    /// The public key of the node that used it.
    pub node_key: Base64<32>,
}

/// The aggregate of a join token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinTokenAggregate(JoinTokenStatus);

#[aggregate(name = "catga.join-token", crate = "crate")]
impl JoinTokenAggregate {
    /// Creates the token from its first event.
    pub fn created(event: &JoinTokenCreated) -> Self {
        let JoinTokenCreated { token, name, renews, expires_at } = event.clone();
        Self(JoinTokenStatus { token, name, renews, expires_at, used_for: None })
    }

    /// Binds the token to the key that used it.
    pub fn redeemed(&mut self, event: &JoinTokenRedeemed) {
        self.0.used_for = Some(event.node_key);
    }
}

impl JoinTokenAggregate {
    /// Returns the state of the token.
    pub fn status(&self) -> &JoinTokenStatus {
        &self.0
    }

    /// Checks whether `request`, whose signature is valid, may get a certificate at `now`. Returns true for the
    /// first request, whose key the token must be bound to, and false for a repeated one.
    pub(super) fn admits(
        &self,
        request: &IssueCertificate,
        now: Timestamp,
    ) -> Result<bool, EnrolmentError> {
        let JoinTokenStatus { name, expires_at, used_for, .. } = &self.0;
        if *name != request.name {
            return Err(EnrolmentError::OtherName(name.clone()));
        }
        if now >= *expires_at {
            return Err(EnrolmentError::Expired(*expires_at));
        }
        match used_for {
            Some(key) if *key == request.node_key => Ok(false),
            Some(_) => Err(EnrolmentError::Used),
            None => Ok(true),
        }
    }
}
