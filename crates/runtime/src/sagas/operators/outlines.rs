//! The outlines of sagas, which the designer of the dashboard draws.

/// The outline and the text of the function of a saga. `#[service]` records them in builds with `debug_assertions`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SagaOutline {
    /// The name of the saga's command.
    pub command: &'static str,
    /// The name of the service that handles it.
    pub service: &'static str,
    /// The outline as JSON, whose format may change with any release. None without `debug_assertions`.
    pub json: Option<&'static str>,
}
