use std::sync::Arc;

use axum::http::request::Parts;
use serde_json::{Map, Value};

use super::{Access, AccessError, AdmittedClient};
use crate::auth::callers::{Proof, scheme_and_token};
use crate::auth::session_cookie::token_in;
use crate::request::message::draft::Draft;
use crate::request::message::json_with_params::is_same;

/// The fields of a message that the server fills from the credential.
#[derive(Clone, Debug, Default)]
pub(crate) struct CallerFields {
    pub(crate) caller: Option<String>,
    pub(crate) tenant: Option<String>,
    pub(crate) token: Option<String>,
}

/// The name of a server-filled field, and its value for one caller.
pub(crate) type FilledField<'a> = (&'a str, Arc<str>);

impl CallerFields {
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.caller.iter().chain(&self.tenant).chain(&self.token).map(String::as_str)
    }

    /// The fields that must be `None`, since the client is no caller. Only an open route admits such a client.
    pub(crate) fn empty_for(&self, admitted: &AdmittedClient) -> Vec<&str> {
        match admitted {
            AdmittedClient::Caller(..) => Vec::new(),
            AdmittedClient::Anonymous | AdmittedClient::Operator => self.names().collect(),
        }
    }

    /// The field of `token_is` and its value; none for a client that is no caller. It is not among the
    /// [`values`](Self::values), since errors quote those.
    ///
    /// # Errors
    /// When the caller was not authenticated by the token in `Authorization` or in a session cookie.
    pub(crate) fn token<'a>(
        &'a self,
        admitted: &AdmittedClient,
        request: &'a Parts,
    ) -> Result<Option<(&'a str, &'a str)>, AccessError> {
        let (Some(name), AdmittedClient::Caller(_, proof)) = (&self.token, admitted) else {
            return Ok(None);
        };
        let token = match proof {
            Proof::Token => scheme_and_token(&request.headers).map(|(_, token)| token),
            Proof::Cookie(cookie) => token_in(cookie, request),
            Proof::Other => None,
        };
        match token {
            Some(token) => Ok(Some((name, token))),
            None => Err(AccessError::Denied(
                "this route needs a caller who is authenticated by a token in `Authorization` or in a session cookie"
                    .to_owned(),
            )),
        }
    }

    /// The fields of the id and the tenant with their values; none for a client that is no caller.
    ///
    /// # Errors
    /// When the fields would not identify this caller. Startup checks cannot always know which callers have a tenant.
    pub(crate) fn values(
        &self,
        admitted: &AdmittedClient,
        access: &Access,
    ) -> Result<Vec<FilledField<'_>>, AccessError> {
        let denied = |why: &str| Err(AccessError::Denied(why.to_owned()));
        let Some(caller) = admitted.caller() else { return Ok(Vec::new()) };
        if self.caller.is_none() && self.tenant.is_none() {
            return Ok(Vec::new());
        }
        let id = self.caller.as_deref().map(|name| (name, Arc::clone(&caller.id)));
        let tenant = match (&self.tenant, &caller.tenant) {
            (Some(name), Some(tenant)) => Some((name.as_str(), Arc::clone(tenant))),
            (Some(_), None) => return denied("this route needs a caller with a tenant"),
            (None, Some(_)) if !access.ids_are_global => {
                return denied(
                    "the caller has a tenant, and this route would take its id alone: the service must \
                     add `.tenant_is(…)` or `Routes::ids_are_global`",
                );
            }
            (None, _) => None,
        };
        Ok(id.into_iter().chain(tenant).collect())
    }

    /// Checks that the decoded `message` has exactly the `filled` values.
    ///
    /// Decoding may change a value: the ids `007` and `7` are the same number. Also, if the schema and serde name a
    /// field differently, the decoded value comes from the client.
    pub(crate) fn verify(
        message: &dyn Draft,
        filled: &[FilledField<'_>],
    ) -> Result<(), AccessError> {
        if filled.is_empty() {
            return Ok(());
        }
        let json = message.to_json();
        let fields: Map<String, Value> = serde_json::from_slice(&json).unwrap_or_default();
        let is_kept = |(name, text): &&FilledField<'_>| {
            fields.get(*name).is_some_and(|value| is_same(value, text))
        };
        match filled.iter().find(|field| !is_kept(field)) {
            Some((name, text)) => Err(AccessError::Denied(format!(
                "the field `{name}` does not keep the value `{text}` of the credential unchanged"
            ))),
            None => Ok(()),
        }
    }
}
