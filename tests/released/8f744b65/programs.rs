//! The programs of the guides that use something which those of earlier releases do not.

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
    mocked_repositories
    mocks_in_virtual_time
    raft_terms
    repositories
}

// It needs PostgreSQL and a fixed port, so it is only compiled.
#[path = "programs/host_service.rs"]
#[rustfmt::skip]
mod host_service;
