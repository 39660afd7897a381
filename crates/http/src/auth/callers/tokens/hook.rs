use std::fmt;
use std::sync::Arc;

use catga_vocabulary::CatchPanic;
use serde_json::Value;

use super::jwt::Claims;
use crate::auth::access::AccessError;
use crate::{AuthenticationError, Principal};

type Function = dyn Fn(Principal, &Value) -> Result<Principal, AuthenticationError> + Send + Sync;

/// The program's function that sees the claims of each verified token.
#[derive(Clone)]
pub(super) struct Hook(pub(super) Arc<Function>);

impl Hook {
    /// Runs the function. It cannot extend the expiry of `caller`.
    pub(super) async fn run(
        &self,
        caller: Principal,
        claims: Claims,
    ) -> Result<Principal, AccessError> {
        let until = caller.until;
        let claims = Value::Object(claims);
        let changed = CatchPanic::new(async { self.0(caller, &claims) }).await;
        let mut changed =
            changed.map_err(AccessError::Panicked)?.map_err(|error| match error.into() {
                AccessError::Unauthenticated(why) => AccessError::InvalidToken(why),
                other => other,
            })?;
        changed.until = changed.until.into_iter().chain(until).min();
        changed.check().map_err(AccessError::InvalidToken)?;
        Ok(changed)
    }
}

impl fmt::Debug for Hook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Hook")
    }
}
