//! The commands of the guides, as whole scripts. The suite `containers` replays `tutorial.sh`.

steersman_tests::replays!("8f744b65": authority backup_repository compose starts);
