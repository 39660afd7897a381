//! Reads the message of a request from its path, its query string or body, and its credential.

use axum::extract::{FromRequestParts, RawPathParams};
use axum::http::HeaderValue;
use axum::http::header::IF_MATCH;
use axum::http::request::Parts;
use catga_runtime::SentRequest;

use super::cookie::new_token;
use super::{CallError, Endpoint};
use crate::auth::access::{AccessError, AdmittedClient, CallerFields, FilledField};
use crate::base::invalid::Invalid;
use crate::openapi::job_name::JobName;
use crate::request::message;
use crate::request::message::draft::Draft;
use crate::request::params::Params;
use crate::request::params::param_value::Param;
use crate::request::preconditions::{PreconditionFailed, expected_version};
use crate::request::sent::Sent;

impl Endpoint {
    /// The parameters of the path; none if the route has none, or if one is not UTF-8.
    pub(super) async fn path_of(&self, parts: &mut Parts) -> Option<RawPathParams> {
        if self.path_params == 0 {
            return None;
        }
        RawPathParams::from_request_parts(parts, &()).await.ok()
    }

    /// Hashes the request from which `command` was read, or could not be read.
    pub(super) fn hash_request(
        &self,
        command: &dyn Draft,
        parts: &Parts,
        path: Option<&RawPathParams>,
        body: &[u8],
    ) -> Option<SentRequest> {
        let query = if self.has_body { None } else { parts.uri.query() };
        let if_match = parts.headers.get(IF_MATCH).map(HeaderValue::as_bytes).unwrap_or_default();
        Sent { path, query: query.unwrap_or_default(), if_match, body }.hash(command)
    }

    /// Reads the message. `invalid` holds the header errors, so that all errors are reported together.
    pub(super) fn read(
        &self,
        draft: &mut dyn Draft,
        parts: &Parts,
        path: Option<&RawPathParams>,
        body: &[u8],
        admitted: &AdmittedClient,
        mut invalid: Vec<Invalid>,
    ) -> Result<(), CallError> {
        if let Some(job) = &self.job {
            return self.read_job_name(job, draft, path, invalid);
        }
        let filled = self.caller_fields.values(admitted, &self.guard.access)?;
        let empty = self.caller_fields.empty_for(admitted);
        let token = self.caller_fields.token(admitted, parts)?;
        let tokens = [token, new_token(self, parts)?].into_iter().flatten();
        let query = parts.uri.query();
        let version: Option<FilledField<'_>> = match self.version_field.as_deref() {
            Some(field) => {
                expected_version(&parts.headers)?.map(|it| (field, it.to_string().into()))
            }
            None => None,
        };
        let sets_fields = !filled.is_empty()
            || !empty.is_empty()
            || tokens.clone().next().is_some()
            || version.is_some();
        let has_only_path = body.is_empty() && invalid.is_empty() && !sets_fields;
        if let (Some(path), None, true) = (path, query, has_only_path)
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
        if self.checks_spelling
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
