use catga_runtime::Builder;

/// The entry point: [`Catga::builder`].
///
/// # Example
/// ```
/// use catga::Catga;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> catga::Result<()> {
/// let node = Catga::builder().start().await?;
/// assert!(node.is_running());
/// node.shutdown().await;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Catga;

impl Catga {
    /// Creates the builder of a node. By default, the node runs without peers and stores its data in memory. With the
    /// feature `sqlite`, its tables are in SQLite.
    #[allow(clippy::let_and_return, reason = "the features choose the last binding")]
    pub fn builder() -> Builder {
        let builder = Builder::default();
        #[cfg(feature = "sqlite")]
        let builder = builder.tables(catga_sqlite::Sqlite);
        #[cfg(feature = "cluster")]
        let builder = builder.checked_by(crate::tools::answer_check);
        builder
    }
}
