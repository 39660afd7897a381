//! Asks the query of `events_where`, which decides whether a client may read the events of a stream.

use std::collections::BTreeMap;

use axum::extract::{FromRequestParts, RawPathParams};
use axum::http::Uri;
use axum::http::request::Parts;
use catga_vocabulary::Context;
use serde_json::value::RawValue;

use super::{CallError, Endpoint};
use crate::Problem;
use crate::auth::access::{AccessError, AdmittedClient};
use crate::request::call_headers::CallHeaders;

/// Succeeds if the reply to `query` admits this client. Returns the parameters of the path as the query has decoded
/// them: a number makes `7` of `007`.
pub(crate) async fn check_reader(
    query: &Endpoint,
    mut request: Parts,
    client: &AdmittedClient,
    context: Context,
    trace: u128,
) -> Result<Vec<String>, Problem> {
    // The query string is left out: with it a client could have the query check another stream.
    request.uri = Uri::default();
    let checked = async move {
        let mut exchange = query.exchanges.begin();
        query.reader.read_query(&mut *exchange, &mut request, client).await?;
        let parameters = decoded_parameters(&exchange.to_json(), &mut request).await;
        let mut headers = CallHeaders::of(context, None);
        exchange.call(query.node(), &mut headers).await.answer?;
        if !exchange.admits_reader() {
            let name = query.dispatcher.name;
            let why = format!("`{name}` has nothing for this caller at this path");
            return Err(AccessError::Denied(why).into());
        }
        Ok::<_, CallError>(parameters)
    };
    checked.await.map_err(|error| query.responder.problem(error, false, trace))
}

async fn decoded_parameters(query: &[u8], request: &mut Parts) -> Vec<String> {
    // As texts, since a `Value` holds no number of more than 64 bits.
    let fields: BTreeMap<String, &RawValue> = serde_json::from_slice(query).unwrap_or_default();
    let decoded = |(name, text): (&str, &str)| {
        let field = fields.get(name).map_or("", |json| json.get());
        if field.starts_with(|first: char| first == '-' || first.is_ascii_digit()) {
            field.to_owned()
        } else {
            serde_json::from_str(field).unwrap_or_else(|_| text.to_owned())
        }
    };
    let path = RawPathParams::from_request_parts(request, &()).await;
    path.map(|path| path.iter().map(decoded).collect()).unwrap_or_default()
}
