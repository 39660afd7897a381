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
    pub fn builder() -> Builder {
        #[cfg(feature = "sqlite")]
        {
            Builder::default().tables(catga_sqlite::Sqlite)
        }
        #[cfg(not(feature = "sqlite"))]
        {
            Builder::default()
        }
    }
}
