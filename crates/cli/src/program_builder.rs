//! The builder of a program, from which the checks learn its services and types.

use std::fmt;
use std::sync::Arc;

use catga::backend::Backend;
use catga::{Builder, Layer, WithConfig};

/// Makes the builder of a program, without its backend.
#[derive(Clone)]
pub(crate) struct ProgramBuilder(Arc<dyn Fn() -> Builder + Send + Sync>);

impl ProgramBuilder {
    pub(crate) fn new<B: Backend, E: Layer, H: Layer>(
        builder: impl Fn() -> Builder<B, E, H> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(move || builder().without_backend()))
    }

    /// The builder, with the configuration that the command has loaded.
    pub(crate) fn configured(&self) -> Builder {
        let builder = (self.0)();
        match crate::config::loaded() {
            Some(config) => builder.config(&config),
            None => builder,
        }
    }
}

impl fmt::Debug for ProgramBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ProgramBuilder")
    }
}
