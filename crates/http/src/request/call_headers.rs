//! Reads the headers of a request into the context of its call, and collects those that are invalid.

mod prefer;

use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue};
use catga_vocabulary::{Context, Fault, ReadLevel, TraceContext};

use self::prefer::WaitPreference;
use crate::base::invalid::Invalid;
use crate::request::body;

/// A longer `X-Correlation-Id` is truncated.
const CORRELATION_BYTES_MAX: usize = 255;

/// The wait for a saga with `respond-async`. The saga's start must be recorded within it.
const ASYNC_WAIT: Duration = Duration::from_secs(1);

/// All anonymous requests share one key space, so a key must be hard to guess.
pub(crate) const ANONYMOUS_KEY_BYTES_MIN: usize = 16;

/// The options of a call, from the headers of its request.
#[derive(Default)]
pub(crate) struct CallHeaders {
    context: Context,
    /// False if no header set anything: the call then carries no context.
    has_context: bool,
    /// True if a query inherits nothing from the current call.
    pub(crate) is_complete: bool,
    pub(crate) level: Option<ReadLevel>,
    /// True if `Content-Type` is JSON.
    pub(crate) sends_json: bool,
    /// True for a command with a `Content-Encoding`.
    pub(crate) is_encoded: bool,
    /// True if there is a precondition that must not be ignored.
    pub(crate) is_conditional: bool,
    /// True if the request has no principal, and the program does not trust its client. Set at the admission.
    pub(crate) is_guest: bool,
    /// True once a `wait` preference was read.
    has_wait: bool,
    prefers_async: bool,
    /// True if the client has sent no key, and the server has made one.
    has_generated_key: bool,
    pub(crate) invalid: Vec<Invalid>,
}

impl CallHeaders {
    /// Reads all headers in one pass.
    pub(crate) fn read(headers: &HeaderMap, is_command: bool) -> Self {
        let mut call = Self::default();
        for (name, value) in headers {
            match name.as_str() {
                "content-type" => call.sends_json = body::is_json(value),
                "content-encoding" => call.is_encoded = true,
                "idempotency-key" if is_command => call.key(value),
                "if-match" | "if-none-match" | "if-unmodified-since" => call.is_conditional = true,
                "catga-position" => call.position(value),
                "catga-read" => call.read_level(value, is_command),
                "prefer" => call.prefer(value),
                "traceparent" => call.trace_context(value),
                "x-correlation-id" => call.correlation(value),
                _ => {}
            }
        }
        if call.context.trace.is_some() {
            call.context.trace_state = trace_state(headers);
        }
        call
    }

    /// The options of a query that is asked again.
    pub(crate) fn of(context: Context, level: Option<ReadLevel>) -> Self {
        Self { context, has_context: true, is_complete: true, level, ..Self::default() }
    }

    /// The context of the call; None if no header set anything.
    pub(crate) fn take_context(&mut self) -> Option<Context> {
        std::mem::take(&mut self.has_context).then(|| self.context.clone())
    }

    /// Sets the principal, if it is known.
    pub(crate) fn set_principal(&mut self, principal: Option<Arc<str>>) {
        self.has_context |= principal.is_some();
        self.context.principal = principal;
    }

    pub(crate) fn context_mut(&mut self) -> &mut Context {
        self.has_context = true;
        &mut self.context
    }

    pub(crate) fn has_principal(&self) -> bool {
        self.context.principal.as_deref().is_some_and(|principal| !principal.is_empty())
    }

    /// Separates the idempotency key of a guest from those of the program.
    pub(crate) fn set_key_owner(&mut self, key_owner: &str) {
        self.context.key_owner = Some(key_owner.into());
        self.has_context = true;
    }

    /// Refuses a key that another guest could guess.
    pub(crate) fn require_long_key(&mut self) {
        if self.context.key.as_ref().is_some_and(|key| key.len() < ANONYMOUS_KEY_BYTES_MIN) {
            let detail = "must have at least 16 characters without a credential; use a UUID";
            self.invalid.push(Invalid::header("Idempotency-Key", detail));
        }
    }

    pub(crate) fn context(&self) -> &Context {
        &self.context
    }

    pub(crate) fn set_key(&mut self, key: &str) {
        self.context.key = Some(key.into());
        self.has_context = true;
    }

    /// Sets how long the key is remembered, if there is one.
    pub(crate) fn set_key_retention(&mut self, time: Option<Duration>) {
        self.context.key_retention = self.context.key.as_ref().and(time);
    }

    /// Applies `respond-async`, which only sagas support.
    pub(crate) fn allow_async(&mut self) {
        if self.prefers_async {
            self.context.deadline.get_or_insert(ASYNC_WAIT);
            self.has_context = true;
        }
    }

    /// Replaces the trace context of the caller by that of the request's span.
    pub(crate) fn set_trace(&mut self, trace: TraceContext) {
        self.context.trace = Some(trace);
        self.has_context = true;
    }

    /// Keeps the `tracestate` for the spans of the request.
    pub(crate) fn carry_state(&mut self, tracer: &catga_telemetry::NodeTracer) {
        tracer.carry_state(&mut self.context);
    }

    /// The trace id in `traceparent`, or that of the request's span.
    pub(crate) fn trace_id(&self) -> Option<u128> {
        self.context.trace.map(|trace| trace.trace_id)
    }

    /// Generates a random key for a saga without a key and without a caller, since all such requests share their keys.
    /// The node would otherwise derive the key from the call id, which other clients can guess.
    /// A shard does so for callers too, since it would not learn the key that another shard derives.
    pub(crate) fn generate_saga_key(&mut self, is_shard: bool) -> Result<(), Fault> {
        if self.context.key.is_none() && (is_shard || self.context.principal.is_none()) {
            let mut random = [0; 16];
            getrandom::fill(&mut random)
                .map_err(|error| Fault::internal(format!("cannot generate a key: {error}")))?;
            self.set_key(&format!("{:032x}", u128::from_le_bytes(random)));
            self.has_generated_key = true;
        }
        Ok(())
    }

    /// True if the client sent an idempotency key.
    pub(crate) fn has_key(&self) -> bool {
        self.context.key.is_some() && !self.has_generated_key
    }

    /// The value of `Preference-Applied`.
    pub(crate) fn preference_applied(&self) -> Option<HeaderValue> {
        let wait = self.context.deadline?;
        HeaderValue::try_from(format!("wait={}", wait.as_secs_f64())).ok()
    }

    /// Rejects an invalid key instead of normalizing it, which would produce a different key.
    fn key(&mut self, value: &HeaderValue) {
        const HEADER: &str = "Idempotency-Key";
        let bytes = value.as_bytes();
        let visible = bytes.iter().all(u8::is_ascii_graphic);
        match value.to_str() {
            Ok(text) if visible && (1..=255).contains(&bytes.len()) => {
                if self.context.key.is_some() {
                    self.invalid.push(given_twice(HEADER));
                    return;
                }
                self.set_key(text);
            }
            _ => self.invalid.push(Invalid::header(
                HEADER,
                "must be 1 to 255 visible ASCII characters without blanks",
            )),
        }
    }

    /// Reads the correlation id. It is only informational, so any value is accepted. The first header wins.
    fn correlation(&mut self, value: &HeaderValue) {
        if self.context.correlation.is_none() {
            self.context.correlation = correlation(value.as_bytes());
            self.has_context |= self.context.correlation.is_some();
        }
    }

    fn position(&mut self, value: &HeaderValue) {
        const HEADER: &str = "Catga-Position";
        let position = value.to_str().ok().and_then(|text| text.parse().ok());
        match position {
            Some(_) if self.context.after.is_some() => self.invalid.push(given_twice(HEADER)),
            Some(position) => {
                self.context.after = Some(position);
                self.has_context = true;
            }
            None => self.invalid.push(Invalid::header(
                HEADER,
                "must be a position as an answer carries it, such as `1a2b-0-ff`",
            )),
        }
    }

    fn read_level(&mut self, value: &HeaderValue, is_command: bool) {
        const HEADER: &str = "Catga-Read";
        let level = match value.as_bytes() {
            b"local" => ReadLevel::Local,
            b"session" => ReadLevel::Session,
            b"linearizable" => ReadLevel::Linearizable,
            _ => {
                let detail = "must be `local`, `session` or `linearizable`";
                self.invalid.push(Invalid::header(HEADER, detail));
                return;
            }
        };
        if is_command {
            self.invalid.push(Invalid::header(HEADER, "is for queries, and this is a command"));
        } else if self.level.replace(level).is_some() {
            self.invalid.push(given_twice(HEADER));
        }
    }

    fn prefer(&mut self, value: &HeaderValue) {
        self.prefers_async |= value.to_str().is_ok_and(prefer::is_async);
        let wait = value.to_str().ok().and_then(prefer::wait);
        // Only the first `wait` counts (RFC 7240, 2).
        if wait.is_none() || std::mem::replace(&mut self.has_wait, true) {
            return;
        }
        match wait {
            Some(WaitPreference::Applied(wait)) => {
                self.context.deadline = Some(wait);
                self.has_context = true;
            }
            Some(WaitPreference::Invalid(detail)) => {
                self.invalid.push(Invalid::header("Prefer", detail))
            }
            Some(WaitPreference::Ignored) | None => {}
        }
    }

    fn trace_context(&mut self, value: &HeaderValue) {
        // An invalid header counts as none (W3C Trace Context, section 3.2.2).
        let trace = value.to_str().ok().and_then(TraceContext::parse);
        if trace.is_some() && self.context.trace.is_none() {
            self.context.trace = trace;
            self.has_context = true;
        }
    }
}

/// Several headers `tracestate` are one list.
fn trace_state(headers: &HeaderMap) -> Option<Arc<str>> {
    let lines = headers.get_all("tracestate").iter().map(|line| line.to_str().ok());
    TraceContext::parse_state(&lines.collect::<Option<Vec<_>>>()?.join(","))
}

/// Replaces control characters, then trims and truncates. Returns None if nothing is left.
pub(crate) fn correlation(bytes: &[u8]) -> Option<Arc<str>> {
    let mut text = String::from_utf8_lossy(bytes);
    if text.contains(char::is_control) {
        text = text.replace(char::is_control, " ").into();
    }
    let text = text.trim();
    let text = text[..text.floor_char_boundary(CORRELATION_BYTES_MAX)].trim_end();
    (!text.is_empty()).then(|| text.into())
}

#[cold]
fn given_twice(header: &'static str) -> Invalid {
    Invalid::header(header, "is given more than once")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(headers: &[(&'static str, &'static str)], is_command: bool) -> CallHeaders {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(*name, HeaderValue::from_static(value));
        }
        CallHeaders::read(&map, is_command)
    }

    #[test]
    fn a_tracestate_counts_only_with_a_valid_traceparent() {
        let state = |parent| {
            let headers = [("tracestate", "a=1"), ("traceparent", parent), ("tracestate", "b=2")];
            read(&headers, true).context.trace_state
        };
        let valid = state("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01");
        assert_eq!([valid.as_deref(), state("nonsense").as_deref()], [Some("a=1,b=2"), None]);
    }

    #[test]
    fn a_call_without_options_has_no_context() {
        let mut headers = read(&[("host", "a"), ("traceparent", "nonsense")], true);
        assert!(headers.take_context().is_none() && headers.invalid.is_empty());
        // Queries have no key.
        assert!(!read(&[("idempotency-key", "a b")], false).has_key());
    }

    #[test]
    fn all_options_are_read() {
        let trace = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        let mut headers = read(
            &[
                ("idempotency-key", "k-1"),
                ("catga-position", "1a-0-ff"),
                ("prefer", "respond-async"),
                ("prefer", "wait=2"),
                ("prefer", "wait=3"),
                ("traceparent", trace),
                ("x-correlation-id", "c-1"),
            ],
            true,
        );
        assert_eq!(headers.invalid, []);
        assert_eq!(headers.preference_applied().expect("it waits"), "wait=2");
        assert_eq!(headers.trace_id(), Some(0x4bf9_2f35_77b3_4da6_a3ce_929d_0e0e_4736));
        let context = headers.take_context().expect("headers set it");
        assert_eq!(context.key.as_deref(), Some("k-1"));
        assert_eq!(context.correlation.as_deref(), Some("c-1"));
        assert_eq!(context.deadline, Some(Duration::from_secs(2)));
        assert_eq!(context.after.map(|position| position.to_string()), Some("1a-0-ff".into()));
    }

    #[test]
    fn all_invalid_headers_are_reported_together() {
        let headers = read(
            &[
                ("idempotency-key", ""),
                ("catga-position", "yesterday"),
                ("catga-read", "local"),
                ("prefer", "wait=never"),
            ],
            true,
        );
        let headers: Vec<_> = headers.invalid.iter().filter_map(|invalid| invalid.header).collect();
        let all = ["Idempotency-Key", "Catga-Position", "Catga-Read", "Prefer"];
        assert_eq!(headers.len(), all.len());
        assert!(all.iter().all(|header| headers.contains(header)), "{headers:?}");
        assert_eq!(read(&[("catga-read", "fast")], false).invalid.len(), 1);
        let twice = read(&[("catga-position", "1-0-1"), ("catga-position", "1-0-2")], false);
        assert_eq!(twice.invalid, [given_twice("Catga-Position")]);
    }

    #[test]
    fn a_correlation_id_is_made_one_trimmed_line() {
        let kept = |bytes: &[u8]| correlation(bytes).map(|text| text.to_string());
        let text = |text: &str| Some(text.to_owned());
        assert_eq!(kept(b"web shop"), text("web shop"));
        assert_eq!(kept("  b\u{fc}ro\t7 ".as_bytes()), text("b\u{fc}ro 7"));
        assert_eq!(kept(b"caf\xe9"), text("caf\u{fffd}"));
        assert_eq!((kept(b""), kept(b" \t")), (None, None));
        assert_eq!(kept("\u{fc}".repeat(200).as_bytes()), Some("\u{fc}".repeat(127)));
        let first =
            [("x-correlation-id", ""), ("x-correlation-id", "a"), ("x-correlation-id", "b")];
        let mut headers = read(&first, false);
        assert_eq!(headers.invalid, []);
        assert_eq!(
            headers.take_context().and_then(|context| context.correlation).as_deref(),
            Some("a")
        );
    }
}
