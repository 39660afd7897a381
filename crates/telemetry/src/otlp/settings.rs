//! The variables of OpenTelemetry
//! (<https://opentelemetry.io/docs/specs/otel/configuration/sdk-environment-variables/>).

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use catga_host::Environment;
use hyper::header::{HeaderName, HeaderValue};
use hyper::{HeaderMap, Uri};
use percent_encoding::percent_decode_str;

use super::queue::BatchOptions;

/// OpenTelemetry SDK variables that this exporter ignores: the name, the value that needs no warning, and the reason.
const IGNORED: [(&str, &str, &str); 8] = [
    ("OTEL_METRICS_EXPORTER", "none", "collectors read the metrics at /metrics"),
    ("OTEL_LOGS_EXPORTER", "none", "the log goes to standard error"),
    ("OTEL_PROPAGATORS", "tracecontext", "only the header `traceparent` is read"),
    ("OTEL_EXPORTER_OTLP_COMPRESSION", "none", "requests are not compressed"),
    ("OTEL_EXPORTER_OTLP_TRACES_COMPRESSION", "none", "requests are not compressed"),
    ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", "", "the exporter has no client certificate"),
    ("OTEL_EXPORTER_OTLP_TRACES_CLIENT_CERTIFICATE", "", "the exporter has no client certificate"),
    ("OTEL_CONFIG_FILE", "", "only variables are read"),
];

/// The variable name of an exporter option: the traces-specific name if it is set, else the general name.
macro_rules! option {
    ($variables:expr, $name:literal) => {
        Some(concat!("OTEL_EXPORTER_OTLP_TRACES_", $name))
            .filter(|name| $variables.is_set(name))
            .unwrap_or(concat!("OTEL_EXPORTER_OTLP_", $name))
    };
}

#[derive(Debug)]
pub(super) struct OtlpSettings {
    pub(super) endpoint: Uri,
    pub(super) headers: HeaderMap,
    pub(super) timeout: Duration,
    /// The CA file. None uses the system's CAs.
    pub(super) certificate: Option<PathBuf>,
    pub(super) resource: Vec<(String, String)>,
    pub(super) batching: BatchOptions,
}

impl OtlpSettings {
    /// None if no collector is named, or traces are switched off.
    pub(super) fn read(
        variables: &Environment,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Self>, String> {
        let word = |name| text(variables, name).map(|it| it.map(|it| it.to_ascii_lowercase()));
        let exporters = word("OTEL_TRACES_EXPORTER")?.unwrap_or_else(|| "otlp".to_owned());
        if word("OTEL_SDK_DISABLED")?.as_deref() == Some("true") || exporters == "none" {
            return Ok(None);
        }
        let Some(endpoint) = endpoint(variables)? else { return Ok(None) };
        if !exporters.split(',').any(|exporter| exporter.trim() == "otlp") {
            return Err(format!("OTEL_TRACES_EXPORTER is `{exporters}`: it must be otlp or none"));
        }
        let name = option!(variables, "PROTOCOL");
        if let Some(protocol) = word(name)?.filter(|protocol| protocol != "http/protobuf") {
            return Err(format!(
                "{name} is `{protocol}`: it must be http/protobuf, which collectors take at port 4318"
            ));
        }
        for (name, fitting, why) in IGNORED {
            if word(name).is_ok_and(|value| value.is_some_and(|value| value != fitting)) {
                warnings.push(format!("ignoring {name}: {why}"));
            }
        }
        let number = |name, default| {
            let number = variables.parse::<NonZeroU32>(name, "it must be a whole number above 0");
            number.map(|it| it.map_or(default, NonZeroU32::get)).map_err(|error| error.to_string())
        };
        let queue_spans = number("OTEL_BSP_MAX_QUEUE_SIZE", 8192)? as usize;
        let certificate = variables.path(option!(variables, "CERTIFICATE"));
        Ok(Some(Self {
            endpoint,
            headers: headers(variables)?,
            timeout: Duration::from_millis(number(option!(variables, "TIMEOUT"), 10_000)?.into()),
            certificate: certificate.map_err(|error| error.to_string())?,
            resource: resource(variables)?,
            batching: BatchOptions {
                queue_spans,
                batch_spans: queue_spans
                    .min(number("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", 512)? as usize),
                delay: Duration::from_millis(number("OTEL_BSP_SCHEDULE_DELAY", 1000)?.into()),
            },
        }))
    }

    /// Returns the endpoint for logs. The query string is omitted, since it may contain a token.
    pub(super) fn endpoint_without_query(&self) -> String {
        self.endpoint.to_string().split('?').next().unwrap_or_default().to_owned()
    }
}

fn text(variables: &Environment, name: &'static str) -> Result<Option<String>, String> {
    variables.text(name).map_err(|error| error.to_string())
}

/// As [`text`], but an error does not contain the value.
fn secret(variables: &Environment, name: &'static str) -> Result<Option<String>, String> {
    match variables.is_set(name) {
        true => variables.secret(name).map_err(|error| error.to_string()),
        false => Ok(None),
    }
}

fn endpoint(variables: &Environment) -> Result<Option<Uri>, String> {
    let name = option!(variables, "ENDPOINT");
    let Some(mut url) = secret(variables, name)? else { return Ok(None) };
    if name == "OTEL_EXPORTER_OTLP_ENDPOINT" {
        let (base, query) = url.split_at(url.find('?').unwrap_or(url.len()));
        url = format!("{}/v1/traces{query}", base.trim_end_matches('/'));
    }
    let url = url.parse::<Uri>().ok().filter(|url| {
        let (host, authority) = (url.host().unwrap_or_default(), url.authority());
        // Rejects user info and non-numeric ports.
        let is_plain = authority.is_some_and(|authority| {
            !authority.as_str().contains('@') && (authority == host || authority.port().is_some())
        });
        matches!(url.scheme_str(), Some("http" | "https")) && !host.is_empty() && is_plain
    });
    url.map(Some).ok_or_else(|| {
        format!("{name} must be a URL without a user or a password, such as http://localhost:4318")
    })
}

fn headers(variables: &Environment) -> Result<HeaderMap, String> {
    let name = option!(variables, "HEADERS");
    let invalid = || format!("{name} must be a list of headers, such as api-key=1234,team=shop");
    let mut headers = HeaderMap::new();
    for (key, value) in pairs(&secret(variables, name)?.unwrap_or_default()).ok_or_else(invalid)? {
        let mut value = HeaderValue::try_from(value).map_err(|_| invalid())?;
        value.set_sensitive(true);
        let key = HeaderName::try_from(key).map_err(|_| invalid())?;
        headers.try_append(key, value).map_err(|_| invalid())?;
    }
    Ok(headers)
}

fn resource(variables: &Environment) -> Result<Vec<(String, String)>, String> {
    const NAME: &str = "service.name";
    let attributes = pairs(&text(variables, "OTEL_RESOURCE_ATTRIBUTES")?.unwrap_or_default());
    let mut attributes = attributes
        .ok_or("OTEL_RESOURCE_ATTRIBUTES must be a list, such as service.version=1.2,team=shop")?;
    let listed = attributes.extract_if(.., |(key, _)| key == NAME).last().map(|(_, name)| name);
    let program = || Some(std::env::current_exe().ok()?.file_stem()?.to_str()?.to_owned());
    let name = text(variables, "OTEL_SERVICE_NAME")?.or(listed).or_else(program);
    attributes.push((NAME.to_owned(), name.unwrap_or_else(|| "unknown_service".to_owned())));
    Ok(attributes)
}

/// Parses `key=value,key=value` with percent-encoded values; none if it is invalid.
pub(super) fn pairs(text: &str) -> Option<Vec<(String, String)>> {
    let pair = |item: &str| {
        let (key, value) = item.split_once('=').filter(|(key, _)| !key.trim().is_empty())?;
        let value = percent_decode_str(value.trim()).decode_utf8().ok()?;
        Some((key.trim().to_owned(), value.into_owned()))
    };
    text.split(',').filter(|item| !item.trim().is_empty()).map(pair).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";

    /// The endpoint and the warnings, with a collector unless `variable` replaces it.
    fn read(variable: (&str, &str)) -> Result<(Option<String>, Vec<String>), String> {
        let base = Some((ENDPOINT, "http://localhost:4318/")).filter(|_| variable.0 != ENDPOINT);
        let mut warnings = Vec::new();
        let settings =
            OtlpSettings::read(&base.into_iter().chain([variable]).collect(), &mut warnings)?;
        Ok((settings.map(|settings| settings.endpoint.to_string()), warnings))
    }

    #[test]
    fn only_the_endpoint_of_all_signals_gets_a_path() {
        let endpoint = |variable| read(variable).expect("valid").0;
        let usual = Some("http://localhost:4318/v1/traces");
        assert_eq!(endpoint(("OTEL_EXPORTER_OTLP_PROTOCOL", "HTTP/protobuf")).as_deref(), usual);
        let nested = endpoint((ENDPOINT, " https://[::1]/otlp?a=1\r\n"));
        assert_eq!(nested.as_deref(), Some("https://[::1]/otlp/v1/traces?a=1"));
        let own = endpoint(("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://localhost/in"));
        assert_eq!(own.as_deref(), Some("http://localhost/in"));
        for off in
            [(ENDPOINT, " "), ("OTEL_SDK_DISABLED", "TRUE"), ("OTEL_TRACES_EXPORTER", "none")]
        {
            assert_eq!(endpoint(off), None);
        }
    }

    #[test]
    fn invalid_and_ignored_variables_are_named_without_their_secrets() {
        for variable in [
            (ENDPOINT, "localhost:4318"),
            (ENDPOINT, "http://localhost:99999"),
            (ENDPOINT, "http://ann:hunter2@localhost"),
            ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "Authorization: hunter2"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "\"key=hunter2\""),
            ("OTEL_EXPORTER_OTLP_TRACES_HEADERS", "key=hunter2%0A"),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "10s"),
            ("OTEL_BSP_SCHEDULE_DELAY", "0"),
            ("OTEL_RESOURCE_ATTRIBUTES", "shop"),
            ("OTEL_TRACES_EXPORTER", "zipkin"),
        ] {
            let error = read(variable).expect_err(variable.1);
            assert!(error.contains(variable.0) && !error.contains("hunter2"), "{error}");
        }
        let warnings = |value| read(("OTEL_METRICS_EXPORTER", value)).expect("valid").1.len();
        assert_eq!([warnings("otlp"), warnings("none")], [1, 0]);
    }
}
