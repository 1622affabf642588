//! The second tier of tests. The suites are in `tests`, and use the fixtures of `steersman-tests`.

/// The guides, whose programs run as tests.
#[cfg(doctest)]
mod guides {
    #[doc = include_str!("../../../docs/guides/embed.md")]
    mod embed {}
    #[doc = include_str!("../../../docs/guides/small-library.md")]
    mod small_library {}
    #[doc = include_str!("../../../docs/guides/jobs.md")]
    mod jobs {}
    #[doc = include_str!("../../../docs/guides/kubernetes-orchestrator.md")]
    mod kubernetes_orchestrator {}
    #[doc = include_str!("../../../docs/guides/ports.md")]
    mod ports {}
    #[doc = include_str!("../../../docs/guides/choose-adapters.md")]
    mod choose_adapters {}
    #[doc = include_str!("../../../docs/guides/test-with-mocks.md")]
    mod test_with_mocks {}
    #[doc = include_str!("../../../docs/guides/test-with-raft.md")]
    mod test_with_raft {}
    #[doc = include_str!("../../../docs/guides/several-servers.md")]
    mod several_servers {}
    #[doc = include_str!("../../../docs/guides/test-your-operator.md")]
    mod test_your_operator {}
    #[doc = include_str!("../../../docs/guides/write-an-adapter.md")]
    mod write_an_adapter {}
}
