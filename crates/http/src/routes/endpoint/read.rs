//! The second stage of a request: builds its message from the path, the query string or the body, and the credential.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{FromRequestParts, RawPathParams};
use axum::http::HeaderValue;
use axum::http::header::IF_MATCH;
use axum::http::request::Parts;
use catga_runtime::{Node, SentRequest};
use catga_vocabulary::Fault;

use super::CallError;
use super::cookie::NewToken;
use crate::auth::access::{Access, AccessError, AdmittedClient, CallerFields, FilledField};
use crate::auth::slots::Slot;
use crate::base::invalid::Invalid;
use crate::observer::PendingRequest;
use crate::openapi::job_name::JobName;
use crate::openapi::operation::Operation;
use crate::request::call_headers::CallHeaders;
use crate::request::fields::Fields;
use crate::request::message::draft::Draft;
use crate::request::params::Params;
use crate::request::params::param_value::Param;
use crate::request::preconditions::{PreconditionFailed, expected_version};
use crate::request::sent::Sent;
use crate::request::{body, coding, message};
use crate::routes::Assembly;

pub(super) struct Reader {
    node: Node,
    has_body: bool,
    body_wait: Duration,
    starts_saga: bool,
    fields: Arc<Fields>,
    /// The required fields, if the message is an object of fields.
    required: Option<Vec<String>>,
    /// The number of parameters in the route's own path.
    path_params: usize,
    ignores_unknown_fields: bool,
    server_fields: ServerFields,
    /// Set if the route serves the status of jobs.
    job: Option<JobName>,
}

/// The fields of a message that the server fills.
struct ServerFields {
    access: Arc<Access>,
    of_caller: CallerFields,
    /// Takes the token of a new session cookie.
    new_token: Option<String>,
    /// Takes the version of `If-Match`. As a part of the command, the version is compared atomically with the commit
    /// on any node, and a repeated key gets the recorded answer although the version has changed.
    version: Option<String>,
}

/// What reading has found. The message itself is in the draft.
pub(super) struct Read {
    pub(super) validity: Result<(), CallError>,
    /// Identifies a request with an idempotency key, even an invalid one.
    pub(super) sent: Option<SentRequest>,
    /// True if a valid request with a key has a field that the command has retired.
    pub(super) has_retired_field: bool,
}

impl Reader {
    pub(super) fn new(operation: &Operation, assembly: &Assembly) -> Self {
        Self {
            node: assembly.node.clone(),
            has_body: operation.has_body,
            body_wait: assembly.settings.body_wait,
            starts_saga: operation.answer_path.is_some(),
            fields: operation.fields.clone(),
            required: operation.required(),
            path_params: operation.path_params().len(),
            ignores_unknown_fields: operation.ignores_unknown_fields,
            server_fields: ServerFields {
                access: assembly.access.clone(),
                of_caller: operation.policy.fields.clone(),
                new_token: operation.policy.new_token_field().map(str::to_owned),
                version: operation.version_field.clone(),
            },
            job: operation.job.clone(),
        }
    }

    /// Waits for the whole body, and decompresses it. A route without a body gets an empty one.
    pub(super) async fn receive(
        &self,
        body: Body,
        slot: &Slot,
        parts: &Parts,
        headers: &CallHeaders,
        pending: &mut PendingRequest<'_>,
    ) -> Result<Bytes, CallError> {
        if !self.has_body {
            return Ok(Bytes::new());
        }
        let node = &self.node;
        // Neither a slow upload nor the wait for a saga means that the route is slow.
        pending.owed_since = None;
        let body = slot.receive(body);
        let body = body::read(node, &parts.headers, headers.sends_json, body, self.body_wait);
        let body = body.await.map_err(CallError::Body)?;
        if !self.starts_saga {
            pending.owed_since = Some(node.host().now());
        }
        if !headers.is_encoded {
            return Ok(body);
        }
        coding::decode(&parts.headers, body, node.limits().command_bytes).map_err(CallError::Coding)
    }

    /// Reads the message into `draft`, and hashes the request if it has a key.
    pub(super) async fn read(
        &self,
        draft: &mut dyn Draft,
        parts: &mut Parts,
        body: Bytes,
        client: &AdmittedClient,
        headers: &mut CallHeaders,
    ) -> Read {
        let path = self.path_of(parts).await;
        let path = path.as_ref();
        let invalid = std::mem::take(&mut headers.invalid);
        let validity = self.decode(draft, parts, path, &body, client, invalid);
        if !headers.has_key() {
            return Read { validity, sent: None, has_retired_field: false };
        }
        let if_match = parts.headers.get(IF_MATCH).map(HeaderValue::as_bytes).unwrap_or_default();
        let sent = Sent { path, if_match, body: &body }.hash(draft);
        let has_retired_field = validity.is_ok() && self.fields.has_retired(&body);
        Read { validity, sent, has_retired_field }
    }

    /// Reads a query without a body. Its headers must have been checked.
    pub(super) async fn read_query(
        &self,
        draft: &mut dyn Draft,
        parts: &mut Parts,
        client: &AdmittedClient,
    ) -> Result<(), CallError> {
        let path = self.path_of(parts).await;
        self.decode(draft, parts, path.as_ref(), &[], client, Vec::new())
    }

    /// The parameters of the path; none if the route has none, or if one is not UTF-8.
    async fn path_of(&self, parts: &mut Parts) -> Option<RawPathParams> {
        if self.path_params == 0 {
            return None;
        }
        RawPathParams::from_request_parts(parts, &()).await.ok()
    }

    /// Builds and checks the message. `invalid` has the errors of the headers, so that all are reported together.
    fn decode(
        &self,
        draft: &mut dyn Draft,
        parts: &Parts,
        path: Option<&RawPathParams>,
        body: &[u8],
        client: &AdmittedClient,
        mut invalid: Vec<Invalid>,
    ) -> Result<(), CallError> {
        if let Some(job) = &self.job {
            return self.read_job_name(job, draft, path, invalid);
        }
        let ServerFields { access, of_caller, .. } = &self.server_fields;
        let filled = of_caller.values(client, access)?;
        let empty = of_caller.empty_for(client);
        let token = of_caller.token(client, parts)?;
        let tokens = [token, self.server_fields.new_token(parts)?].into_iter().flatten();
        let version = self.server_fields.version(parts)?;

        // Most queries have nothing but their path.
        let query = parts.uri.query();
        let sets_fields = !filled.is_empty()
            || !empty.is_empty()
            || tokens.clone().next().is_some()
            || version.is_some();
        let has_only_path =
            query.is_none() && body.is_empty() && invalid.is_empty() && !sets_fields;
        if has_only_path
            && let Some(path) = path
            && message::from_path(draft, &self.fields, path.iter())
        {
            return Ok(());
        }

        if path.is_none() && self.path_params > 0 {
            invalid.push(Invalid::malformed("the path is not UTF-8"));
        }
        let in_path = path.into_iter().flat_map(RawPathParams::iter);
        let given: Vec<Param<'_>> =
            in_path.map(|(name, text)| (name.into(), text.into())).collect();
        let missing = outside_path(&filled, &given)?;
        refuse_in_path(&empty, &given)?;
        let mut params = self.params(draft, given, query, &mut invalid);
        for (name, text) in missing.into_iter().chain(tokens.clone()) {
            params.fill(name, text, &mut invalid);
        }
        for name in &empty {
            params.fill_null(name, &mut invalid);
        }
        if let Some((name, version)) = &version {
            params.expect_version(name, version);
        }
        let misspelt = match query {
            Some(query) if self.has_body => params.reject_fields_in(query, body, &mut invalid),
            _ => None,
        };
        if !message::read(draft, body, &params, self.required.as_deref(), &mut invalid) {
            for (_, token) in tokens {
                hide_token(token, &mut invalid);
            }
            return Err(CallError::Invalid(invalid));
        }

        if self.has_body
            && !self.ignores_unknown_fields
            && let Some(misspelt) =
                misspelt.or_else(|| message::misspelt_field(draft, body, &params))
        {
            return Err(CallError::Invalid(vec![misspelt]));
        }
        for name in empty.into_iter().chain(tokens.map(|(name, _)| name)) {
            verify_read(draft, body, &params, name)?;
        }
        CallerFields::verify(draft, &filled)?;
        CallerFields::verify(draft, version.as_slice()).map_err(|_| {
            PreconditionFailed("the command does not keep the version in its field".to_owned())
        })?;
        Ok(())
    }

    /// Reads the message of a route of jobs, which is the name of a job.
    #[inline(never)]
    fn read_job_name(
        &self,
        job: &JobName,
        draft: &mut dyn Draft,
        path: Option<&RawPathParams>,
        mut invalid: Vec<Invalid>,
    ) -> Result<(), CallError> {
        let given: Vec<_> = path.into_iter().flat_map(RawPathParams::iter).collect();
        let parts = job.filled(&given);
        if !parts.is_some_and(|parts| message::from_texts(draft, &self.fields, &parts)) {
            invalid.push(Invalid::malformed("the path is not UTF-8"));
        }
        if invalid.is_empty() { Ok(()) } else { Err(CallError::Invalid(invalid)) }
    }

    /// The parameters that the client has given: those of the path, and for a route without a body the query string.
    fn params<'a>(
        &'a self,
        draft: &mut dyn Draft,
        mut in_path: Vec<Param<'a>>,
        query: Option<&'a str>,
        invalid: &mut Vec<Invalid>,
    ) -> Params<'a> {
        let fields = &self.fields;
        // The captures of an outer router need not be fields.
        if in_path.len() > self.path_params {
            in_path.retain(|(name, text)| {
                fields.takes(name) || !message::lacks(draft, fields, name, text)
            });
        }
        let mut params = if self.has_body {
            Params::of_command(fields, in_path)
        } else {
            Params::of_query(fields, in_path, query.unwrap_or_default(), invalid)
        };
        params.ignores_unknown_fields = self.ignores_unknown_fields;
        params
    }
}

impl ServerFields {
    /// The field of `sets_cookie` and its value, if the route has that option.
    fn new_token<'a>(&'a self, request: &'a Parts) -> Result<Option<(&'a str, &'a str)>, Fault> {
        let Some(field) = self.new_token.as_deref() else { return Ok(None) };
        match request.extensions.get() {
            Some(NewToken(Ok(token))) => Ok(Some((field, token.expose()))),
            Some(NewToken(Err(fault))) => Err(fault.clone()),
            None => Err(Fault::internal("the request has got no new token")),
        }
    }

    /// The field of `if_match` and its value, if the request has a precondition.
    fn version(&self, request: &Parts) -> Result<Option<FilledField<'_>>, PreconditionFailed> {
        let Some(field) = self.version.as_deref() else { return Ok(None) };
        Ok(expected_version(&request.headers)?.map(|version| (field, version.to_string().into())))
    }
}

/// Refuses a guest whose path has one of the `empty` fields. Only an outer router can have such a parameter.
fn refuse_in_path(empty: &[&str], path: &[Param<'_>]) -> Result<(), AccessError> {
    match path.iter().find(|(name, _)| empty.contains(&&**name)) {
        Some((name, _)) => {
            Err(AccessError::Unauthenticated(format!("a path with `{name}` needs a caller")))
        }
        None => Ok(()),
    }
}

/// Checks that the message has taken the field `name` from the server. If serde reads the `viewer` of the schema as
/// `user`, it skips the server's value, and a client could send `user`.
fn verify_read(
    draft: &mut dyn Draft,
    body: &[u8],
    params: &Params<'_>,
    name: &str,
) -> Result<(), AccessError> {
    if message::reads_field(draft, body, params, name) {
        return Ok(());
    }
    Err(AccessError::Denied(format!(
        "the message does not read the field `{name}`, which only the server may set"
    )))
}

/// Removes `token` from the errors. A type that refuses a text, such as an enum, quotes that text.
#[cold]
fn hide_token(token: &str, invalid: &mut [Invalid]) {
    let escaped = format!("{token:?}");
    for error in invalid {
        error.detail = error.detail.replace(&escaped, "•••").replace(token, "•••");
    }
}

/// Returns the `filled` fields that are not path parameters.
///
/// # Errors
/// When a path parameter differs from its filled value.
fn outside_path<'f>(
    filled: &'f [FilledField<'f>],
    path: &[Param<'_>],
) -> Result<Vec<(&'f str, &'f str)>, AccessError> {
    let mut outside = Vec::new();
    for (name, own) in filled {
        match path.iter().find(|(known, _)| known == name) {
            Some((_, text)) if **text == **own => {}
            Some(_) => {
                let why = format!("the path must have the caller's own `{name}`, which is `{own}`");
                return Err(AccessError::Denied(why));
            }
            None => outside.push((*name, &**own)),
        }
    }
    Ok(outside)
}
