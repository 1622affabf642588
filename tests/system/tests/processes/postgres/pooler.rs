//! A real PgBouncer in transaction mode.

use super::job_queue::{DOUBLE, doubling_host, result_of};
use crate::TIMEOUT;
use sqlx::{Connection as _, PgConnection};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;
use steersman::Cluster;
use steersman::jobs::{Producer, SubmitOptions};
use steersman_tests::kubectl::Running;
use steersman_tests::postgres::Postgres;
use steersman_tests::steer::free_port;
use steersman_tests::unpacked::set_library_path;
use steersman_tests::wait::eventually;

struct PgBouncer {
    url: String,
    _process: Running,
    _directory: tempfile::TempDir,
}

impl PgBouncer {
    fn start(postgres: &Postgres, is_round_robin: bool) -> Self {
        let directory = tempfile::tempdir().expect("a folder");
        std::fs::set_permissions(directory.path(), std::fs::Permissions::from_mode(0o755)).expect("it is ours");
        let port = free_port();
        let config = format!(
            "[databases]\npostgres = host=127.0.0.1 port={} user=postgres\n[pgbouncer]\nlisten_addr = 127.0.0.1\n\
             listen_port = {port}\nunix_socket_dir =\nauth_type = any\npool_mode = transaction\ndefault_pool_size = 3\n\
             min_pool_size = 3\nserver_round_robin = {}\nignore_startup_parameters = extra_float_digits\n",
            postgres.port(),
            u8::from(is_round_robin)
        );
        let file = directory.path().join("pgbouncer.ini");
        std::fs::write(&file, config).expect("written");
        let root = PathBuf::from(std::env::var_os("STEERSMAN_PGBOUNCER").expect("run `cargo xtask test --all`"));
        let mut command = Command::new(root.join("usr/sbin/pgbouncer"));
        // It refuses to run as root.
        command.args(rustix::process::geteuid().is_root().then_some("--user=nobody")).arg(file);
        set_library_path(&mut command, &root);
        let process = Running::start(command);
        eventually(TIMEOUT, "PgBouncer listens", || {
            std::net::TcpStream::connect(("127.0.0.1", port)).map_err(|e| e.to_string())
        });
        PgBouncer {
            url: format!("postgres://postgres@127.0.0.1:{port}/postgres"),
            _process: process,
            _directory: directory,
        }
    }
}

#[tokio::test]
async fn a_store_refuses_a_pooler_by_name_but_producers_work_through_it() {
    for is_round_robin in [false, true] {
        let postgres = Postgres::start();
        let pooler = PgBouncer::start(&postgres, is_round_robin);
        let pooled = Cluster::builder().storage(pooler.url.parse().expect("a URL")).encryption_keys(postgres.keys());
        let error = pooled.start().await.expect_err("it needs sessions").to_string();
        assert!(error.contains("PgBouncer"), "{error}");
        assert_eq!(postgres.run("public", "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'"), ["0"]);

        let cluster = doubling_host(&postgres, "host").await;
        let produce = async |client: u32| {
            let mut connection = PgConnection::connect(&pooler.url).await.expect("connected");
            let producer = Producer::new(DOUBLE);
            for number in client * 10..client * 10 + 5 {
                let keyed = SubmitOptions::new().key(number.to_string());
                let job = producer.submit_with(&mut connection, number, &keyed).await.expect("inserted");
                let mut transaction = connection.begin().await.expect("begun");
                let batch = producer.submit_all(&mut transaction, [1, number]).await.expect("inserted");
                transaction.commit().await.expect("committed");
                assert_eq!(
                    [result_of(&cluster, &job.id).await, result_of(&cluster, &batch[1].id).await],
                    [2 * number; 2]
                );
            }
        };
        futures_util::future::join_all((0..6).map(produce)).await;
    }
}
