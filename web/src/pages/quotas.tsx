import { Gauge, Plus } from "lucide";
import { isAdmin } from "../access";
import { matchesWords } from "../listing";
import { editQuota } from "../quota/form";
import { healthOf, useQuotas } from "../quota/limits";
import { QuotaTable } from "../quota/table";
import type { Route } from "../route";
import { Button, Empty, Page, Panel, Pending } from "../ui/basics";
import { SearchField } from "../ui/listing";

export function Quotas({ route }: { route: Route }) {
  const { data, error } = useQuotas();
  const shown = (data?.quotas ?? [])
    .filter((q) => matchesWords(route.query.get("q") ?? "", q.pattern))
    .sort((a, b) => Number(healthOf(b).unhealthy) - Number(healthOf(a).unhealthy));
  return (
    <Page
      title="Quotas"
      actions={
        <>
          <SearchField route={route} label="Find a quota" />
          {isAdmin() && (
            <Button look="main" icon={Plus} onClick={() => editQuota()}>
              New quota
            </Button>
          )}
        </>
      }
    >
      {!data ? (
        <Pending error={error} />
      ) : data.quotas.length === 0 ? (
        <Empty icon={Gauge} title="No quotas">
          <p>An administrator can limit what all queues of a pattern use together, so that one team cannot fill the cluster.</p>
        </Empty>
      ) : (
        <Panel flush>{shown.length > 0 ? <QuotaTable quotas={shown} /> : <p class="none">No quotas match.</p>}</Panel>
      )}
    </Page>
  );
}
