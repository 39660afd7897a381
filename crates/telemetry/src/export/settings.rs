//! Where the collector is, and how to talk to it (<https://opentelemetry.io/docs/specs/otel/protocol/exporter/>).
//!
//! The crates of OpenTelemetry read the variables for compression, the size of batches and resource attributes from the
//! process. This module reads the others:
//! - They would send the headers of the process to each collector. A program that gives other variables to
//!   `layer_from` would so send the credentials of one collector to another.
//! - They do not see the setting `traces.endpoint`, and their errors would show the password in an endpoint.
//! - They know no variables for certificates, for proxies, or for switching traces off.
//! - They apply no timeout to a client or a channel that is given to them.

use std::sync::Arc;
use std::time::Duration;

use catga_client::Proxies;
use catga_client::http::{HeaderMap, HeaderName, HeaderValue, Uri};
use catga_host::tls_client::TlsClient;
use opentelemetry_otlp::OTEL_EXPORTER_OTLP_TIMEOUT_DEFAULT as TIMEOUT;
use opentelemetry_otlp::RetryPolicy;
use opentelemetry_sdk::Resource;
use percent_encoding::percent_decode_str;
use rustls::ClientConfig;

use super::resource;
use super::variables::Variables;

/// A busy node samples the calls of a whole second at its start. Their spans would overflow the SDK's default of 2048.
const QUEUE_SPANS: u32 = 8192;

/// How long a batch is retried. That outlasts the restart of a collector.
const BATCH_TIMEOUT: Duration = Duration::from_mins(5);

/// How long a batch that is not full waits, in milliseconds.
const BATCH_DELAY_MS: u32 = 1000;

/// The variable of an option: that for traces if it is set, else that for all signals.
macro_rules! option {
    ($variables:expr, $name:literal) => {
        $variables.either([
            concat!("OTEL_EXPORTER_OTLP_TRACES_", $name),
            concat!("OTEL_EXPORTER_OTLP_", $name),
        ])
    };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Http,
    #[cfg(feature = "otlp-grpc")]
    Grpc,
}

pub(super) struct CollectorSettings {
    pub(super) protocol: Protocol,
    pub(super) endpoint: Uri,
    pub(super) headers: HeaderMap,
    /// For each attempt.
    pub(super) timeout: Duration,
    /// No retry begins later than this after the first attempt.
    pub(super) batch_timeout: Duration,
    pub(super) batch_delay: Duration,
    pub(super) queue_spans: usize,
    /// Some for `https`.
    pub(super) tls: Option<Arc<ClientConfig>>,
    pub(super) proxies: Proxies,
    pub(super) resource: Resource,
}

impl CollectorSettings {
    /// None if no collector is named, or traces are switched off.
    ///
    /// It fails only if no default can take the place of a variable: spans must not go to another server than the
    /// intended one.
    pub(super) fn read(variables: &mut Variables<'_>) -> Result<Option<Self>, String> {
        if !is_wanted(variables) {
            return Ok(None);
        }
        let protocol = protocol(variables)?;
        let is_grpc = protocol != Protocol::Http;
        let endpoint = endpoint(variables, is_grpc)?;
        let is_tls = endpoint.scheme_str() == Some("https");
        let timeout = variables.timeout(option!(variables, "TIMEOUT")).unwrap_or(TIMEOUT);
        let batch_timeout = variables.timeout("OTEL_BSP_EXPORT_TIMEOUT").unwrap_or(BATCH_TIMEOUT);
        let delay_ms = variables.number("OTEL_BSP_SCHEDULE_DELAY", 0).unwrap_or(BATCH_DELAY_MS);
        let queue_spans = variables.number("OTEL_BSP_MAX_QUEUE_SIZE", 1).unwrap_or(QUEUE_SPANS);
        Ok(Some(Self {
            protocol,
            endpoint,
            headers: headers(variables),
            timeout: timeout.min(batch_timeout),
            batch_timeout,
            // With no delay, the thread of the processor would never sleep.
            batch_delay: Duration::from_millis(delay_ms.max(1).into()),
            queue_spans: queue_spans as usize,
            tls: is_tls.then(|| tls(variables, is_grpc)).transpose()?,
            proxies: Proxies::of(variables.environment),
            resource: resource::detect(variables.text("OTEL_SERVICE_NAME")),
        }))
    }
}

/// Retries a batch until its timeout.
pub(super) fn retry_policy() -> RetryPolicy {
    RetryPolicy::default().with_max_retries(usize::MAX).with_max_delay(Duration::from_secs(5))
}

/// An endpoint or the exporter `otlp` asks for traces. An SDK needs neither, since its program has asked.
fn is_wanted(variables: &mut Variables<'_>) -> bool {
    const NAME: &str = "OTEL_TRACES_EXPORTER";
    let exporters = variables.word(NAME).unwrap_or_default();
    if variables.is_true("OTEL_SDK_DISABLED") || exporters == "none" {
        return false;
    }
    let named = exporters.split(',').map(str::trim).filter(|name| !name.is_empty());
    let (known, unknown): (Vec<_>, Vec<_>) = named.partition(|name| *name == "otlp");
    for name in unknown {
        variables.ignore(&format!("`{name}` in {NAME}"), "the only exporter is otlp");
    }
    !known.is_empty() || variables.environment.is_set(option!(variables, "ENDPOINT"))
}

fn protocol(variables: &mut Variables<'_>) -> Result<Protocol, String> {
    let name = option!(variables, "PROTOCOL");
    match variables.choice(name, &["http/protobuf", "grpc"]) {
        #[cfg(feature = "otlp-grpc")]
        Some("grpc") => Ok(Protocol::Grpc),
        #[cfg(not(feature = "otlp-grpc"))]
        Some("grpc") => Err(format!(
            "{name} is grpc, which this build lacks: build it with the feature `otlp-grpc`, or use \
             http/protobuf, which collectors take at port 4318"
        )),
        _ => Ok(Protocol::Http),
    }
}

fn endpoint(variables: &mut Variables<'_>, is_grpc: bool) -> Result<Uri, String> {
    let name = option!(variables, "ENDPOINT");
    let usual = if is_grpc { "http://localhost:4317" } else { "http://localhost:4318" };
    let mut url = variables.secret(name)?.unwrap_or_else(|| usual.to_owned());
    if is_grpc {
        let target = url.strip_prefix("dns:///").unwrap_or(&url);
        if !target.contains("://") {
            let is_plain = variables.is_true(option!(variables, "INSECURE"));
            url = format!("{}://{target}", if is_plain { "http" } else { "https" });
        }
    } else if name == "OTEL_EXPORTER_OTLP_ENDPOINT" {
        let (base, query) = url.split_at(url.find('?').unwrap_or(url.len()));
        url = format!("{}/v1/traces{query}", base.trim_end_matches('/'));
    }
    let url = url.parse::<Uri>().ok().filter(|url| {
        let host = url.host().unwrap_or_default();
        let authority = url.authority();
        // Rejects user info and non-numeric ports.
        let is_plain = authority.is_some_and(|authority| {
            !authority.as_str().contains('@') && (authority == host || authority.port().is_some())
        });
        matches!(url.scheme_str(), Some("http" | "https")) && !host.is_empty() && is_plain
    });
    url.ok_or_else(|| format!("{name} must be a URL without a user or a password, such as {usual}"))
}

/// Reads `name=value,name=value`. No warning shows a value.
fn headers(variables: &mut Variables<'_>) -> HeaderMap {
    let variable = option!(variables, "HEADERS");
    let text = variables.secret(variable).map_err(|error| variables.ignore(variable, error));
    let text = text.ok().flatten().unwrap_or_default();
    let entries = text.split(',').filter(|entry| !entry.trim().is_empty());
    let mut headers = HeaderMap::new();
    for (number, entry) in (1..).zip(entries) {
        if header(entry).is_none_or(|(name, value)| headers.try_append(name, value).is_err()) {
            let entry = format!("entry {number} of {variable}");
            variables.ignore(&entry, "it must be a header, such as api-key=1234");
        }
    }
    headers
}

fn header(entry: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = entry.split_once('=')?;
    let value: Vec<u8> = percent_decode_str(value.trim()).collect();
    let mut value = HeaderValue::try_from(value).ok()?;
    value.set_sensitive(true);
    Some((name.trim().parse().ok()?, value))
}

fn tls(variables: &mut Variables<'_>, is_grpc: bool) -> Result<Arc<ClientConfig>, String> {
    let names = [
        option!(variables, "CERTIFICATE"),
        option!(variables, "CLIENT_CERTIFICATE"),
        option!(variables, "CLIENT_KEY"),
    ];
    let [ca, certificate, key] =
        names.map(|name| variables.environment.path(name).map_err(|error| error.to_string()));
    let ca = ca?;
    let certificate = certificate?;
    let key = key?;
    if certificate.is_none() && key.is_some() {
        variables.ignore(names[2], format_args!("{} is not set", names[1]));
    }
    let identity = certificate.as_deref().map(|chain| (chain, key.as_deref().unwrap_or(chain)));
    let config = TlsClient::new().ca(ca.as_deref()).identity(identity).renewed().load();
    let mut config = config.map_err(|why| format!("{why} (see {})", names.join(", ")))?;
    if is_grpc {
        config.alpn_protocols = vec![b"h2".to_vec()];
    }
    Ok(config.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";
    const PROTOCOL: &str = "OTEL_EXPORTER_OTLP_PROTOCOL";

    /// The settings and the warnings, with a collector unless `given` replaces it.
    fn read(given: &[(&str, &str)]) -> Result<(Option<CollectorSettings>, String), String> {
        let base = Some((ENDPOINT, "http://collector:4318/"));
        let base = base.filter(|_| given.iter().all(|(name, _)| *name != ENDPOINT));
        let environment = given.iter().copied().chain(base).collect();
        let mut warnings = Vec::new();
        let settings = CollectorSettings::read(&mut Variables::new(&environment, &mut warnings))?;
        Ok((settings, warnings.join("\n")))
    }

    fn endpoint(given: &[(&str, &str)]) -> String {
        read(given).expect("valid").0.map(|it| it.endpoint.to_string()).unwrap_or_default()
    }

    #[test]
    fn only_the_endpoint_of_all_signals_gets_a_path() {
        assert_eq!(endpoint(&[(PROTOCOL, "HTTP/protobuf")]), "http://collector:4318/v1/traces");
        let nested = endpoint(&[(ENDPOINT, " http://[::1]/otlp?a=1\r\n")]);
        assert_eq!(nested, "http://[::1]/otlp/v1/traces?a=1");
        let own = endpoint(&[("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://collector/in")]);
        assert_eq!(own, "http://collector/in");
        let usual = endpoint(&[(ENDPOINT, ""), ("OTEL_TRACES_EXPORTER", "console, OTLP")]);
        assert_eq!(usual, "http://localhost:4318/v1/traces");
        for off in
            [(ENDPOINT, " "), ("OTEL_SDK_DISABLED", "TRUE"), ("OTEL_TRACES_EXPORTER", "none")]
        {
            assert_eq!(endpoint(&[off]), "");
        }
    }

    #[test]
    fn a_target_of_grpc_needs_no_scheme_and_has_tls_unless_it_is_insecure() {
        for (target, insecure, url) in [
            ("collector:4317", "true", "http://collector:4317/"),
            ("dns:///collector:4317", "", "https://collector:4317/"),
            ("https://collector", "true", "https://collector/"),
            ("", "", "http://localhost:4317/"),
        ] {
            let given = [(ENDPOINT, target), ("OTEL_EXPORTER_OTLP_INSECURE", insecure)];
            let environment = given.into_iter().collect();
            let mut warnings = Vec::new();
            let read = super::endpoint(&mut Variables::new(&environment, &mut warnings), true);
            assert_eq!(read.expect(target).to_string(), url);
        }
    }

    #[test]
    fn grpc_needs_its_feature() {
        match read(&[(PROTOCOL, "grpc")]) {
            Ok((settings, _)) => {
                assert!(settings.is_some_and(|read| read.protocol != Protocol::Http))
            }
            Err(error) => assert!(!cfg!(feature = "otlp-grpc") && error.contains("`otlp-grpc`")),
        }
    }

    #[test]
    fn an_unusable_collector_is_named_without_its_secrets() {
        let missing = ("OTEL_EXPORTER_OTLP_CERTIFICATE", "/no/such.pem");
        for given in [
            &[(ENDPOINT, "collector:4318")][..],
            &[(ENDPOINT, "http://collector:99999")],
            &[(ENDPOINT, "http://ann:hunter2@collector")],
            &[missing, (ENDPOINT, "https://collector")],
        ] {
            let error = read(given).err().expect(given[0].1);
            assert!(error.contains(given[0].0) && !error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn another_invalid_variable_is_named_and_traces_go_on() {
        for given in [
            (PROTOCOL, "http/json"),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "10s"),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "-1"),
            ("OTEL_SERVICE_NAME", "\"shop\""),
            ("OTEL_EXPORTER_OTLP_HEADERS", "api-key: 1234"),
            ("OTEL_SDK_DISABLED", "1"),
            ("OTEL_TRACES_EXPORTER", "zipkin"),
        ] {
            let (settings, warnings) = read(&[given]).expect(given.0);
            assert!(warnings.contains(given.0), "{warnings}");
            assert_eq!(settings.map(|read| read.timeout), Some(TIMEOUT));
        }
    }

    #[test]
    fn a_timeout_of_0_is_no_limit() {
        let timeout = |given: &[_]| read(given).expect("valid").0.expect("settings").timeout;
        let none = ("OTEL_EXPORTER_OTLP_TIMEOUT", "0");
        let unlimited = [none, ("OTEL_BSP_EXPORT_TIMEOUT", "0")];
        let limited = [none, ("OTEL_BSP_EXPORT_TIMEOUT", "7")];
        assert!(timeout(&unlimited) > Duration::from_secs(30 * 86_400));
        assert_eq!(timeout(&limited), Duration::from_millis(7));
    }
}
