//! The conformance suite that both the fake and the real engine must pass.

/// Generates one test per case for each engine.
macro_rules! conformance {
    ($($case:ident),+ $(,)?) => {
        mod on_the_fake {
            use super::*;

            $(
                #[tokio::test]
                async fn $case() {
                    super::$case(&EngineUnderTest::fake()).await;
                }
            )+
        }

        mod on_real {
            $(
                // A macro cannot add a prefix to a name, so each case becomes a module.
                mod $case {
                    use super::super::{EngineUnderTest, $case};

                    #[tokio::test]
                    async fn extended_on_docker() {
                        $case(&EngineUnderTest::docker().await).await;
                    }
                }
            )+
        }
    };
}

mod containers;
mod networks;
mod pods;
mod subject;
mod volumes;
