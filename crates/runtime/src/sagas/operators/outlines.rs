//! The outline of a saga: the structure of its function, which the dashboard draws as a diagram in its designer.

/// The structure and the source text of a saga's function. `#[service]` records them in builds with `debug_assertions`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SagaOutline {
    /// The name of the saga's command.
    pub command: &'static str,
    /// The name of the service that handles the command.
    pub service: &'static str,
    /// The outline as JSON, whose format may change with any release. `None` without `debug_assertions`.
    pub json: Option<&'static str>,
}
