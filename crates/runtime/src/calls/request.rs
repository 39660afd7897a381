//! Writes the context of a call into the headers of its request, and reads those headers at the callee.
//!
//! The context has the user, the tenant, the idempotency key, the deadline and the trace. A malformed header is a fault
//! that names the header.

use std::sync::{Arc, Weak};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use catga_calls::{CallRequest, Headers, header};
use catga_vocabulary::{Context, EncodedCommand, Fault, ReadLevel, TraceContext};
use percent_encoding::{
    AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode,
};
use prost::Message;
use sha2::{Digest, Sha256};

use crate::command::Commands;
use crate::command::jobs::RemoteCause;

/// The media type of a body that uses its message's own serialization format.
pub(super) const OWN_FORMAT: &str = "application/vnd.catga.message";

/// The maximum size of an idempotency key, a tenant or a correlation id.
const TEXT_BYTES_MAX: usize = 255;

/// The maximum size of a principal: a server admits 255 bytes for an id, and as many for its prefix.
const PRINCIPAL_BYTES_MAX: usize = 2 * TEXT_BYTES_MAX;

/// The ASCII characters that are percent-encoded in a correlation id. Non-ASCII characters are always encoded.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

/// The longest deadline that a callee grants.
pub(crate) const DEADLINE_MAX: Duration = Duration::from_mins(5);

const LEVELS: [(&str, ReadLevel); 3] = [
    ("local", ReadLevel::Local),
    ("session", ReadLevel::Session),
    ("linearizable", ReadLevel::Linearizable),
];

/// The request for the message `name`, on behalf of the user in `context`. The user's grants are never sent.
pub(crate) fn new(name: &str, version: u32, body: Bytes, context: &Context) -> CallRequest {
    let mut headers = Headers::default();
    headers.set(header::CONTENT_TYPE, OWN_FORMAT);
    headers.set(header::VERSION, version);
    if let Some(principal) = &context.principal {
        headers.set(header::PRINCIPAL, utf8_percent_encode(principal, NON_ALPHANUMERIC));
    }
    if let Some(tenant) = &context.tenant {
        headers.set(header::TENANT, utf8_percent_encode(tenant, NON_ALPHANUMERIC));
    }
    if let Some(id) = &context.correlation {
        headers.set(header::CORRELATION, utf8_percent_encode(id, ESCAPED));
    }
    if let Some(trace) = &context.trace {
        headers.set(header::TRACE, trace.to_traceparent());
        if let Some(state) = context.trace_state.as_deref().and_then(TraceContext::parse_state) {
            headers.set(header::TRACE_STATE, state);
        }
    }
    CallRequest { name: name.to_owned(), headers, body }
}

/// Fails if another application runs the work item `command`, and would refuse the principal or the tenant in
/// `context`.
///
/// Check this before the item is recorded. The callee would refuse its withdrawal too, so nothing could end the item.
pub(crate) fn check_names_of_work(
    commands: &Commands,
    command: &EncodedCommand,
    context: &Context,
) -> Result<(), String> {
    let exceeds = |name: Option<&str>, bytes_max| name.is_some_and(|name| name.len() > bytes_max);
    if !exceeds(context.principal.as_deref(), PRINCIPAL_BYTES_MAX)
        && !exceeds(context.tenant.as_deref(), TEXT_BYTES_MAX)
    {
        return Ok(());
    }
    let catalog = commands.catalog.get().and_then(Weak::upgrade);
    let Some(callee) = catalog.and_then(|catalog| catalog.callee_of(&command.into())) else {
        return Ok(());
    };
    Err(format!(
        "cannot send `{}` to `{callee}`: shorten the principal to {PRINCIPAL_BYTES_MAX} bytes, and the tenant to \
         {TEXT_BYTES_MAX}",
        command.name
    ))
}

pub(crate) fn set_cause(request: &mut CallRequest, cause: &RemoteCause) {
    request.headers.set(header::CAUSE, BASE64_STANDARD.encode(cause.encode_to_vec()));
}

pub(crate) fn set_level(request: &mut CallRequest, level: ReadLevel) {
    let name =
        LEVELS.iter().find(|(_, named)| *named == level).map_or("linearizable", |(name, _)| name);
    request.headers.set(header::READ, name);
}

/// Hashes `parts` into an idempotency key. The key differs if any part does.
pub(crate) fn key_of(parts: &[&[u8]]) -> String {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    hex::encode(hash.finalize())
}

/// The headers of a request, as the callee reads them.
#[derive(Debug, PartialEq)]
pub(crate) struct CallHeaders {
    /// Includes the user that the caller claims to act for. The callee decides whether to trust that claim.
    pub(crate) context: Context,
    pub(crate) version: u32,
    pub(crate) is_json: bool,
    pub(crate) level: ReadLevel,
    /// True if an earlier attempt of this command may have arrived.
    pub(crate) is_repeated: bool,
    /// For a work item (a job or a saga step): a wall-clock timestamp in ms, taken before its first attempt. `None` for
    /// a direct call.
    pub(crate) work_since: Option<u64>,
    pub(crate) is_withdrawal: bool,
    /// True for a job that must not begin any more.
    pub(crate) has_expired: bool,
    /// The work item's own time limit for this attempt.
    pub(crate) time_limit: Option<Duration>,
    pub(crate) waits_for_saga: bool,
    /// True if the callee should wait at most a moment for the saga that this request begins. The caller asks again
    /// later.
    pub(crate) is_brief: bool,
    /// The callee's incarnation as the caller knows it.
    pub(crate) incarnation: Option<u64>,
    pub(crate) cause: Option<RemoteCause>,
    pub(crate) saga_key: Option<Arc<str>>,
    /// True if the message may have a `Personal`. The export sets this field; it is not read from a header.
    pub(crate) accepts_personal: bool,
}

impl CallHeaders {
    /// # Errors
    /// Names the first header that is malformed.
    pub(crate) fn read(headers: &Headers) -> Result<Self, Fault> {
        let context = read_context(headers)?;
        let level = |text: &str| {
            let (_, level) = LEVELS.iter().find(|(name, _)| text.eq_ignore_ascii_case(name))?;
            Some(*level)
        };
        let flag = |name| {
            let boolean = |text: &str| text.to_lowercase().parse::<bool>().ok();
            parsed(headers, name, "`true` or `false`", boolean).map(Option::unwrap_or_default)
        };
        let hex = |text: &str| u64::from_str_radix(text, 16).ok();
        let version = |text: &str| text.parse::<u32>().ok().filter(|version| *version > 0);
        let cause =
            |text: &str| RemoteCause::decode(Bytes::from(BASE64_STANDARD.decode(text).ok()?)).ok();

        let read = Self {
            cause: parsed(headers, header::CAUSE, "a cause in Base64", cause)?,
            saga_key: parsed(headers, header::SAGA_KEY, "percent-encoded UTF-8", decoded)?,
            accepts_personal: false,
            context,
            version: parsed(headers, header::VERSION, "a number from 1", version)?.unwrap_or(1),
            is_json: parsed(headers, header::CONTENT_TYPE, "`application/json`", is_json)?
                .unwrap_or(true),
            // Default to the safest level, since the caller may not know which level the query declares.
            level: parsed(headers, header::READ, "`local`, `session` or `linearizable`", level)?
                .unwrap_or(ReadLevel::Linearizable),
            is_repeated: flag(header::REPEATED)?,
            work_since: parsed(headers, header::JOB_SINCE, "milliseconds", |text| {
                text.parse().ok()
            })?,
            is_withdrawal: flag(header::WITHDRAW)?,
            has_expired: flag(header::EXPIRED)?,
            time_limit: parsed(headers, header::TIME_LIMIT, "milliseconds", millis)?,
            waits_for_saga: !flag(header::NO_WAIT)?,
            is_brief: flag(header::BRIEF)?,
            incarnation: parsed(headers, header::INCARNATION, "a hexadecimal number", hex)?,
        };
        read.check_work().map(|()| read)
    }

    /// True for a work item, and for a direct call made by the handler of a delivery, a job or a step.
    pub(crate) fn is_background(&self) -> bool {
        self.work_since.is_some() || self.cause.is_some()
    }

    /// Checks the headers of a work item. The items of all callers share one namespace of idempotency keys, so each key
    /// must be a hash that no other caller can guess.
    fn check_work(&self) -> Result<(), Fault> {
        let is_hash =
            |key: &str| key.len() == 64 && key.bytes().all(|byte| byte.is_ascii_hexdigit());
        match (self.work_since, self.context.key.as_deref()) {
            (Some(_), key) if !key.is_some_and(is_hash) => {
                Err(malformed(header::KEY, "64 hexadecimal digits for a job"))
            }
            (None, _) if self.is_withdrawal => {
                Err(malformed(header::JOB_SINCE, "the time of the job that is withdrawn"))
            }
            _ => Ok(()),
        }
    }
}

fn read_context(headers: &Headers) -> Result<Context, Fault> {
    let bounded = |text: &str| (1..=TEXT_BYTES_MAX).contains(&text.len()).then(|| Arc::from(text));

    let mut context = Context::default();
    context.key = parsed(headers, header::KEY, "1 to 255 characters of ASCII", bounded)?;
    context.key_retention = parsed(headers, header::REMEMBERED, "milliseconds", millis)?;
    context.principal = read_name(headers, header::PRINCIPAL, PRINCIPAL_BYTES_MAX)?;
    context.tenant = read_name(headers, header::TENANT, TEXT_BYTES_MAX)?;
    context.after = parsed(headers, header::POSITION, "a position", |text| text.parse().ok())?;
    let failed_attempts =
        parsed(headers, header::FAILED_ATTEMPTS, "a number", |text| text.parse().ok())?;
    context.failed_attempts = failed_attempts.unwrap_or_default();
    let occurrence_ms = parsed(headers, header::OCCURRENCE, "a number", |text| text.parse().ok())?;
    context.occurrence_ms = occurrence_ms.unwrap_or_default();
    let deadline = parsed(headers, header::DEADLINE, "milliseconds", millis)?;
    context.deadline = deadline.map(|deadline| deadline.min(DEADLINE_MAX));

    // Traces and correlation ids are only for diagnosis, so a malformed one does not fail the call.
    context.trace = headers.get(header::TRACE).and_then(TraceContext::parse);
    let state = context.trace.and(headers.get(header::TRACE_STATE));
    context.trace_state = state.and_then(TraceContext::parse_state);
    context.correlation = headers.get(header::CORRELATION).and_then(|encoded| {
        let id = percent_decode_str(encoded).decode_utf8().unwrap_or(encoded.into());
        bounded(&id[..id.floor_char_boundary(TEXT_BYTES_MAX)])
    });
    Ok(context)
}

fn millis(text: &str) -> Option<Duration> {
    text.parse().ok().map(Duration::from_millis)
}

/// Reads a principal or a tenant. It is bounded, since each event of the call records it.
fn read_name(headers: &Headers, header: &str, bytes_max: usize) -> Result<Option<Arc<str>>, Fault> {
    let name = parsed(headers, header, "percent-encoded UTF-8", decoded)?;
    if name.as_ref().is_some_and(|name| name.len() > bytes_max) {
        return Err(malformed(header, &format!("at most {bytes_max} bytes")));
    }
    Ok(name)
}

fn decoded(percent_encoded: &str) -> Option<Arc<str>> {
    percent_decode_str(percent_encoded).decode_utf8().ok().map(Arc::from)
}

/// True for JSON, false for the message's own format, and `None` for any other content type.
fn is_json(content_type: &str) -> Option<bool> {
    let media = content_type.split(';').next()?.trim().to_ascii_lowercase();
    [OWN_FORMAT, "application/json"].contains(&&*media).then(|| media != OWN_FORMAT)
}

/// Parses the header `name` if it is present. `expected` describes a valid value, for the fault.
fn parsed<T>(
    headers: &Headers,
    name: &str,
    expected: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, Fault> {
    headers.get(name).map(|text| parse(text).ok_or_else(|| malformed(name, expected))).transpose()
}

fn malformed(name: &str, expected: &str) -> Fault {
    Fault::invalid(format!("the header `{name}` must be {expected}"))
}
