//! Tests the examples in the README and the manual.

macro_rules! pages {
    ($($name:ident: $path:literal,)*) => {
        $(#[doc = include_str!(concat!("../../../", $path))] struct $name;)*
    };
}

pages! {
    Readme: "README.md",
    FirstService: "docs/first-service.md",
    Concepts: "docs/concepts.md",
    ServicesAndEvents: "docs/services-and-events.md",
    ProjectionsAndSubscribers: "docs/projections-and-subscribers.md",
    Resilience: "docs/resilience.md",
    Sagas: "docs/sagas.md",
    SendsAndSchedules: "docs/sends-and-schedules.md",
    Bridges: "docs/bridges.md",
    Http: "docs/http.md",
    History: "docs/history.md",
    Retention: "docs/retention.md",
    PersonalData: "docs/personal-data.md",
    Configuration: "docs/configuration.md",
    Modules: "docs/modules.md",
    Telemetry: "docs/telemetry.md",
    Testing: "docs/testing.md",
}

#[cfg(all(feature = "https", feature = "tokens"))]
pages! {
    Callers: "docs/callers.md",
}

#[cfg(feature = "nats")]
pages! {
    Backends: "docs/backends.md",
    Serverless: "docs/serverless.md",
}
