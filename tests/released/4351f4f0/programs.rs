//! The programs of the guide to the small library. `steersman` exports all of `steersman-core`, so they compile with either.

/// Runs the program in the file of this name; it fails as the program does.
macro_rules! runs {
    ($($name:ident)*) => {$(
        mod $name {
            include!(concat!("programs/", stringify!($name), ".rs"));

            #[test]
            fn passes() -> impl std::process::Termination {
                main()
            }
        }
    )*};
}

runs! {
    custom_scheduler
    function_as_a_pod
    lost_leader
    mocked_scheduler
    repositories_by_setting
}
