//! What spans say about their process (<https://opentelemetry.io/docs/specs/semconv/resource/>).

use opentelemetry::KeyValue;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::{EnvResourceDetector, TelemetryResourceDetector};
use opentelemetry_sdk::trace::{IdGenerator, RandomIdGenerator};

/// The resource of this process. `service_name` may come from the setting `traces.service_name`.
pub(super) fn detect(service_name: Option<String>) -> Resource {
    let program = || Some(std::env::current_exe().ok()?.file_stem()?.to_str()?.to_owned());
    let instance = RandomIdGenerator::default().new_trace_id().to_bytes();
    let instance = uuid::Builder::from_random_bytes(instance).into_uuid().to_string();
    // A later value replaces an earlier one.
    Resource::builder_empty()
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_service_name(program().unwrap_or_else(|| "unknown_service".to_owned()))
        .with_attribute(KeyValue::new("service.instance.id", instance))
        .with_detector(Box::new(EnvResourceDetector::new()))
        .with_attributes(service_name.map(|name| KeyValue::new("service.name", name)))
        .build()
}
