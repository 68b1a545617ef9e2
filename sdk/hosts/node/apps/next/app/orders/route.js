import { placeOrder } from "../../../shop.cjs";

export async function POST(request) {
  return new Response(await placeOrder(request.url));
}
