/// Returns `long` in `cargo xtask test --long`, which sets `CATGA_LONG_TESTS`, and otherwise `usual`.
///
/// It is for numbers of seeds and repetitions. A test must be able to fail with either.
pub fn by_tier<T>(usual: T, long: T) -> T {
    if std::env::var_os("CATGA_LONG_TESTS").is_some() { long } else { usual }
}
