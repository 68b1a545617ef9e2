import { useStatus } from "../banners";

/** Whether the cluster supports mailboxes, graceful cancellation and retrying a single step, which require feature level 6. */
export const useStepRules = () => (useStatus().data?.feature_level ?? 0) >= 6;
