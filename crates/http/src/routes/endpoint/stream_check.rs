//! A query that decides who may read the events of a stream.

use std::any::TypeId;

use axum::http::Uri;
use axum::http::request::Parts;
use catga_core::{Context, NoError, Query};
use catga_host::BoxFuture;
use catga_runtime::CallOptions;
use serde_json::Value;

use super::{CallError, Endpoint};
use crate::Problem;
use crate::auth::access::{AccessError, AdmittedClient};
use crate::request::dispatch::AskQuery;

/// A type-erased query that authorizes the readers of a stream.
pub(crate) trait StreamCheck: Send + Sync {
    /// Succeeds if the query has a reply that admits this caller.
    fn check<'a>(
        &'a self,
        request: &'a Parts,
        admitted: &'a AdmittedClient,
        context: Context,
        trace: u128,
    ) -> BoxFuture<'a, Result<(), Problem>>;
}

/// A query, and the rule that tells from its reply whether the reader is admitted.
pub(crate) struct ReplyCheck<M: Query> {
    pub(crate) endpoint: Endpoint<M>,
    pub(crate) admits: fn(&M::Reply) -> bool,
}

impl<M: Query> StreamCheck for ReplyCheck<M> {
    fn check<'a>(
        &'a self,
        request: &'a Parts,
        admitted: &'a AdmittedClient,
        context: Context,
        trace: u128,
    ) -> BoxFuture<'a, Result<(), Problem>> {
        // The query string is left out: with it a client could have the query check another stream.
        let mut request = request.clone();
        request.uri = Uri::default();
        let endpoint = &self.endpoint;
        Box::pin(async move {
            let checked = async {
                let query =
                    endpoint.message::<AskQuery>(&mut request, &[], admitted, Vec::new()).await?;
                let reply = endpoint.observer.node.ask(query).context(context).await?;
                if !(self.admits)(&reply) {
                    let why = format!("`{}` has nothing for this caller at this path", M::NAME);
                    return Err(AccessError::Denied(why).into());
                }
                Ok::<_, CallError<M::Error>>(())
            };
            checked.await.map_err(|error| endpoint.problem(error, false, trace))
        })
    }
}

/// True for the replies by which queries say that they have found nothing, or that the caller may not.
pub(crate) fn says_no<M: Query>(reply: &M::Reply) -> bool {
    // A type with one value, such as `()`, cannot say no.
    if size_of::<M::Reply>() == 0 {
        return false;
    }
    // Only content can fail, such as a map whose keys are no texts.
    let Ok(json) = serde_json::to_value(reply) else { return false };
    let is_optional = serde_json::from_str::<M::Reply>("null").is_ok();
    let has_other_no = is_optional || TypeId::of::<M::Error>() != TypeId::of::<NoError>();
    if has_other_no { is_nothing(&json) } else { is_blank(&json) }
}

/// True if a reply with this `schema` may say no in a way that [`says_no`] cannot know: by a variant or a flag.
pub(crate) fn may_be_verdict(schema: &Value) -> bool {
    let is_flag = |field: &Value| field["type"] == "boolean";
    let variants = schema["oneOf"].as_array();
    schema["enum"].is_array()
        || variants.is_some_and(|all| all.iter().all(|variant| variant["type"] != "null"))
        || schema["properties"].as_object().is_some_and(|fields| fields.values().any(is_flag))
}

/// True for `null`, `false`, and an empty list, map or page.
fn is_nothing(json: &Value) -> bool {
    match json {
        Value::Null | Value::Bool(false) => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.iter().all(|(name, value)| {
            matches!(&**name, "items" | "next") && fields.len() == 2 && is_nothing(value)
        }),
        _ => false,
    }
}

/// As [`is_nothing`], and true for `0`, an empty text, and any reply that consists of such values.
fn is_blank(json: &Value) -> bool {
    match json {
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.iter().all(is_blank),
        Value::Object(fields) => fields.values().all(is_blank),
        other => is_nothing(other),
    }
}

#[cfg(test)]
mod tests {
    use utoipa::{PartialSchema, ToSchema};

    use super::*;

    #[test]
    #[expect(dead_code, reason = "only the schemas are read")]
    fn variants_and_flags_may_be_verdicts() {
        #[derive(ToSchema)]
        enum Plain {
            Allowed,
            Denied,
        }
        #[derive(ToSchema)]
        enum WithReason {
            Allowed,
            Denied(String),
        }
        #[derive(ToSchema)]
        struct Flagged {
            id: u32,
            allowed: bool,
        }
        #[derive(ToSchema)]
        struct Order {
            id: u32,
        }
        let schemas = [
            Plain::schema(),
            WithReason::schema(),
            Flagged::schema(),
            Order::schema(),
            Option::<Order>::schema(),
            bool::schema(),
        ];
        let found = schemas.map(|it| may_be_verdict(&serde_json::to_value(it).expect("JSON")));
        assert_eq!(found, [true, true, true, false, false, false]);
    }
}
