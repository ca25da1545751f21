//! The Rust examples of the latest release compile and run unchanged.

mod clients {
    include!("../../released/794f372/examples/clients.rs");

    #[test]
    fn runs() {
        crate::support::node_limit::reserve(3);
        main().unwrap();
    }
}

mod test_cluster {
    include!("../../released/794f372/examples/test_cluster.rs");

    #[test]
    fn runs() {
        crate::support::node_limit::reserve(3);
        main().unwrap();
    }
}

mod three_nodes {
    include!("../../released/794f372/examples/three_nodes.rs");

    #[test]
    fn runs() {
        main();
    }
}

mod stale_read {
    include!("../../released/794f372/examples/stale_read.rs");

    #[test]
    fn runs() {
        main().unwrap();
    }
}
