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
            use super::*;

            $(
                #[tokio::test]
                async fn $case() {
                    super::$case(&EngineUnderTest::docker().await).await;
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
