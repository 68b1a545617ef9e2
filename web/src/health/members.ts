// What the dashboard knows about the members now. An old "Healthy" says nothing about the present, so it is never shown.

import type { Failure } from "../http";
import { useGet } from "../query";
import type { Member, MemberState } from "../schema";

/** The status of the member that serves the page. It is cheap, so its short timeout detects a server that hangs. */
export const useStatus = (frame = true) => useGet("status", { probe: true }, { every: 3000, timeout: 8000, frame });

export interface KnownMember {
  member: Member;
  /** Undefined if nobody can tell. */
  reachable: boolean | undefined;
  problem: string;
  /** The leader's current report. */
  state?: MemberState;
}

/** Returns the leader's list of members. Without one, it returns what the member that serves the page knows. */
export function useMembers(frame = true): { members: KnownMember[] | undefined; error: Failure | undefined } {
  const status = useStatus(frame);
  const listed = useGet("members", {}, { every: frame ? 10_000 : 3000, frame });
  const leaderless = status.data !== undefined && !status.data.leader_id;
  const error = listed.error ?? status.error;
  if (!leaderless && !error) {
    const members = listed.data?.members.map((state) => ({
      member: state.member,
      reachable: state.reachable,
      problem: state.problem,
      state,
    }));
    return { members, error };
  }
  const probed = leaderless && !status.error;
  const members = status.data?.members.map((member) => ({
    member: { ...member, leader: false },
    reachable: probed ? !member.problem : undefined,
    problem: (probed && member.problem) || "",
  }));
  return { members: members?.sort((a, b) => String(a.member.id).localeCompare(String(b.member.id))), error };
}
