use std::sync::Arc;

use serde_json::{Map, Value};

use super::{Access, AccessError, AdmittedClient};
use crate::request::message::draft::Draft;
use crate::request::message::json_with_params::is_same;

/// The fields of a message that the server fills from the credential.
#[derive(Clone, Debug, Default)]
pub(crate) struct CallerFields {
    pub(crate) caller: Option<String>,
    pub(crate) tenant: Option<String>,
}

/// The name of a server-filled field, and its value for one caller.
pub(crate) type FilledField<'a> = (&'a str, Arc<str>);

impl CallerFields {
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.caller.iter().chain(&self.tenant).map(String::as_str)
    }

    /// # Errors
    /// When the fields would not identify this caller. Startup checks cannot always know which callers have a tenant.
    pub(crate) fn values(
        &self,
        admitted: &AdmittedClient,
        access: &Access,
    ) -> Result<Vec<FilledField<'_>>, AccessError> {
        let denied = |why: &str| Err(AccessError::Denied(why.to_owned()));
        let caller = match admitted {
            _ if self.names().next().is_none() => return Ok(Vec::new()),
            AdmittedClient::Caller(caller) => caller,
            _ => return denied("this route needs a caller"),
        };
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
