/// Runs `$try`, a closure that takes `&[u8]`, on the corpus of the surrounding test and on `$iterations`
/// seeded inputs of at most `$bytes` bytes. `cargo xtask fuzz` adds fresh ones. The test must have no other code.
#[macro_export]
macro_rules! target {
    ($iterations:expr, $bytes:expr, $try:expr) => {{
        let mut trials = $crate::Trials::begin($try);
        let inputs = $crate::Inputs { bytes_max: $bytes };
        inputs.seeded().take($iterations).for_each(|input| trials.run(&input));
        let target = $crate::bolero::check!();
        // `$bytes` limits only random inputs; corpus files may be larger.
        let target = target.with_iterations(0).with_max_len($crate::FILE_MAX);
        let target = target.with_generator(inputs);
        target.for_each(move |input: &Vec<u8>| trials.run(input))
    }};
}
