import type { Member } from '../overview/nodes';

/** The option that sends a command to `member`; none if its address is not known. */
export function at(member: Member | undefined): string[] {
  return member?.endpoint ? [`--at=${member.endpoint}`] : [];
}
