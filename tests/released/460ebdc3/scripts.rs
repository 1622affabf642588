//! The commands of the guides, as whole scripts. The suite `containers` replays `tutorial.sh`.

steersman_tests::replays!("460ebdc3": access folder_with_compose_file history_and_backups without_a_cluster);
